package guardaccess

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// A TxStore begins the transactions of a transactional Guard. Its type arguments are the types
// of the same names in package idempotency. A context limits only the call that it is passed
// to, not the transaction.
type TxStore[ClaimRequest, Claim, Key, Record any] interface {
	// Claim begins a transaction and claims a key in it. It returns that transaction if the
	// outcome is Created, and a [ReplayTx] if it is a Replay of a record that a standby may lack.
	// Otherwise the Tx is nil, and the transaction has ended. A record that expired less than
	// expiryGrace() ago still counts, unless it has been deleted.
	//
	// The new record's response is tombstone, so that the key stays used if the operation commits
	// the transaction itself.
	Claim(ctx context.Context, r ClaimRequest, tombstone []byte, expiryGrace func() time.Duration) (Tx, Claim, error)

	// Begin begins a transaction that has no record.
	Begin(ctx context.Context) (Tx, error)

	// MaxConns returns the current limit of the pool, or zero if it has none or hides it.
	MaxConns() int

	// Get reads a committed record.
	Get(ctx context.Context, k Key) (Record, error)

	// DeleteExpired deletes up to limit expired records and returns their number. It keeps a
	// windowed record for [ExpiryGrace] after its expiry.
	DeleteExpired(ctx context.Context, limit int) (int, error)
}

// A Tx is the open transaction of one execution. The Guard calls exactly one of Commit, Reject
// and Rollback, which end the transaction even if they fail.
type Tx interface {
	// Handle returns the driver's transaction.
	Handle() any

	// KeepsSnapshot reports whether every statement reads the snapshot that the first one took.
	KeepsSnapshot(ctx context.Context) (bool, error)

	// Commit stores response in the record, if there is one, and commits. After an error, the
	// transaction may have committed, unless the error wraps ErrRolledBack. Commit calls check
	// just before it sends COMMIT, and rolls back if that fails.
	Commit(ctx context.Context, response []byte, check func() error) error

	// Reject commits only the record: it undoes the operation's writes, and then acts like Commit.
	Reject(ctx context.Context, response []byte, check func() error) error

	// Rollback undoes the operation's writes and the claim.
	Rollback(ctx context.Context) error

	// Interrupt rolls back while the operation still runs, if the driver allows that. It reports
	// whether the connection is now free.
	Interrupt() bool
}

// A ReplayTx is the open transaction of a duplicate whose record may exist only on the primary.
// The Guard ends it with AwaitStandby or Rollback, and replays the record only if AwaitStandby succeeds.
type ReplayTx interface {
	Tx

	// AwaitStandby waits until the record is as safe from a failover as a new commit would be.
	// It ends the transaction, even if it fails.
	AwaitStandby(ctx context.Context) error

	// Retain restarts the record's retention, in a transaction of its own that needs no standby.
	// It may be called at any time.
	Retain(ctx context.Context) error
}

var (
	// ErrReject asks the Guard to undo the operation's writes but commit its record, with Tx.Reject. An
	// idempotency.Func returns it, unwrapped, together with the result that retries will get. A Guard
	// with a Store keeps that result too, but does not let it resolve an UNKNOWN record.
	ErrReject = errors.New("the request was rejected")

	// ErrRolledBack indicates that a transaction is known not to have committed.
	ErrRolledBack = errors.New("the transaction was rolled back")

	// ErrCommitRefused is the case of ErrRolledBack in which the database rejected COMMIT itself.
	ErrCommitRefused = fmt.Errorf("%w", ErrRolledBack)

	// ErrNotReplicated indicates that a duplicate found a result, but its wait for the standby failed.
	ErrNotReplicated = errors.New("an earlier call has committed, but the synchronous standby did not confirm it")

	// ErrEnded indicates that the operation itself committed or rolled back, so its writes may stand.
	ErrEnded = errors.New("the operation called Commit or Rollback, which only the guard may do")

	// ErrStatementFailed indicates that the transaction could not commit because the operation
	// ignored an error.
	ErrStatementFailed = errors.New("the operation reported success after a failed statement")

	// ErrTimeout is the cause of the context of an execution that took too long.
	ErrTimeout = fmt.Errorf("the operation exceeded ExecTimeout: %w", context.DeadlineExceeded)
)
