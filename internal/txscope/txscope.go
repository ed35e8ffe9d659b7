// Package txscope finds a guarded operation's transaction in its context, for pgstore, httpguard and
// redlock. It also defines the errors that keep it from committing. Package txguard implements [Scope].
package txscope

import (
	"context"
	"errors"
	"fmt"
)

// A Scope links an execution's context to its transaction, for pgstore.Tx, Hold and AfterCommit. It
// is safe for concurrent use.
type Scope interface {
	// Handle returns the SQL driver's transaction.
	Handle() any

	// Hold implements pgstore.Hold.
	Hold(ctx context.Context, lock LockFunc) error

	// MissedLock reports whether the operation has called Hold, and no call has succeeded.
	MissedLock() bool

	// Running returns the operation's context, or nil if the operation has returned.
	Running() context.Context

	// Forbid forces a rollback because of m, unless the operation has returned.
	Forbid(m HoldMistake)

	// AfterCommit implements pgstore.AfterCommit, for a function that does not panic.
	AfterCommit(ctx context.Context, f func(context.Context))
}

// A LockFunc acquires locks, calls fn, and releases them when fn returns. It cancels the context of
// fn if ctx is done or a lease ends.
type LockFunc func(ctx context.Context, fn func(context.Context)) error

// scopeKey is the context key of a Scope. It is a string, because a gin.Context finds no other
// keys. Programs have copies of the Gin adapter, so its value must not change.
const scopeKey = "quorumlock.transaction"

// ParentKey is the context key of a [2]context.Context: a context with a Done channel of its own, and
// the parent that it does not outlive. SubmitOnce and the Gin adapter set it, so it must not change.
const ParentKey = "quorumlock.parent"

// With returns a context that carries s, which may be nil.
func With(ctx context.Context, s Scope) context.Context {
	//lint:ignore SA1029 see scopeKey
	return context.WithValue(ctx, scopeKey, s)
}

// From returns the Scope of ctx, or nil.
func From(ctx context.Context) Scope {
	s, _ := ctx.Value(scopeKey).(Scope)
	return s
}

var (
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

	// ErrDeadline is the cause of the context of an execution without a record whose request timed out.
	ErrDeadline = fmt.Errorf("the operation has no idempotency key and passed its request's deadline: %w", context.DeadlineExceeded)

	// ErrNoTransaction indicates that Hold was called outside a running operation.
	ErrNoTransaction = errors.New("pgstore.Hold needs the open transaction of a guard: " +
		"pass the request's context, in a running handler whose method the guard covers; only outside a guard, use Locker.Do")

	// ErrLockEnded indicates that a transaction was rolled back because a lease of Hold had ended.
	ErrLockEnded = errors.New("pgstore: a lease of Hold ended before the commit")
)

// A HoldMistake is a misuse of pgstore.Hold, or a lock taken without it, which forces a rollback.
// HTTP clients see its text.
type HoldMistake string

func (m HoldMistake) Error() string { return "the operation " + string(m) }
