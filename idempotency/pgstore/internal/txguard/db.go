package txguard

import (
	"context"
	"time"

	"github.com/quorumlock/quorumlock/idempotency"
)

// A DB begins the transactions of a Guard. Package pgstore implements it. A context limits only the
// call that it is passed to, not the transaction.
type DB interface {
	// Claim begins a transaction and claims a key in it. It returns that transaction if the
	// outcome is Created, and a [ReplayTx] if it is a Replay of a record that a standby may lack.
	// Otherwise the Tx is nil, and the transaction has ended. A record that expired less than
	// expiryGrace() ago still counts, unless it has been deleted.
	//
	// The new record is attempt 1. Its response is tombstone, so that the key stays used if the
	// operation commits the transaction itself.
	Claim(ctx context.Context, r idempotency.ClaimRequest, tombstone []byte, expiryGrace func() time.Duration) (Tx, idempotency.Claim, error)

	// Begin begins a transaction that has no record.
	Begin(ctx context.Context) (Tx, error)

	// MaxConns returns the current limit of the pool, or zero if it has none or hides it.
	MaxConns() int

	// Get reads a committed record.
	Get(ctx context.Context, k idempotency.Key) (idempotency.Record, error)

	// DeleteExpired deletes up to limit expired records and returns their number. It keeps a
	// windowed record for [ExpiryGrace] after its expiry.
	DeleteExpired(ctx context.Context, limit int) (int, error)
}

// A Tx is the open transaction of one execution. The session calls exactly one of Commit, Reject
// and Rollback, which end the transaction even if they fail.
type Tx interface {
	// Handle returns the SQL driver's transaction.
	Handle() any

	// KeepsSnapshot reports whether every statement reads the snapshot that the first one took.
	KeepsSnapshot(ctx context.Context) (bool, error)

	// Commit stores response in the record, if there is one, and commits. After an error, the
	// transaction may have committed, unless the error wraps [txscope.ErrRolledBack]. Commit calls
	// check just before it sends COMMIT, and rolls back if that fails.
	Commit(ctx context.Context, response []byte, check func() error) error

	// Reject commits only the record: it undoes the operation's writes, and then acts like Commit.
	Reject(ctx context.Context, response []byte, check func() error) error

	// Rollback undoes the operation's writes and the claim.
	Rollback(ctx context.Context) error

	// Interrupt rolls back while the operation still runs, if the SQL driver allows that. It
	// reports whether the connection is now free.
	Interrupt() bool

	// Retain restarts the record's retention, in a transaction of its own that needs no standby.
	// It never shortens the retention. It requires a record, and may be called at any time.
	Retain(ctx context.Context) error
}

// A ReplayTx is the open transaction of a duplicate whose record may exist only on the primary.
// The session ends it with AwaitStandby or Rollback, and replays the record only if AwaitStandby succeeds.
type ReplayTx interface {
	Tx

	// AwaitStandby waits until the record is as safe from a failover as a new commit would be.
	// It ends the transaction, even if it fails.
	AwaitStandby(ctx context.Context) error
}

// ExpiryGrace is how long a windowed record in PostgreSQL outlasts its expiry, for duplicates that
// were delayed.
const ExpiryGrace = time.Minute
