// Package txscope finds a guarded operation's transaction in its context, and defines the errors
// that keep it from committing. Package txguard implements the [Scope], and pgstore, httpguard and
// redlock use it.
package txscope

import "context"

// A Scope links an execution's context to its transaction, for pgstore.Tx, Hold and AfterCommit. It
// is safe for concurrent use.
type Scope interface {
	// Handle returns the SQL driver's transaction.
	Handle() any

	// Hold implements pgstore.Hold.
	Hold(ctx context.Context, lock LockFunc) error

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
