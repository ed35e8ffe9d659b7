package redlock

import (
	"context"

	"github.com/quorumlock/quorumlock/internal/txscope"
)

// A transactional guard commits after its operation has returned. A lock that the operation
// releases is therefore free before the commit, and its next holder reads stale data. No Locker
// is exempt from the two checks: neither BestEffort nor a fencing token shows that the data is safe.
//
// Both checks miss a lock with a detached context, if it comes from Acquire or the transaction is
// fetched without Do's context. Updates can then be lost. A lease's context counts as detached, and
// so does a type with its own Done, unless it sets txscope.ParentKey.
const (
	lockedInTx = txscope.HoldMistake("asked for a lock that would end before its transaction commits: call pgstore.Hold instead; " +
		"if the lock protects no data of the transaction, pass context.WithoutCancel(ctx), and limit the wait with WithMaxWait")
	txUnderLock = txscope.HoldMistake("used its transaction under a lock that ends before the commit: call pgstore.Hold instead of Do")
)

// checkOutsideTx returns ErrInvalid if ctx is known to end with the running operation of a
// transactional guard. It then also forces a rollback, so that the operation cannot take the
// refusal for a held lock, or continue without the lock.
func checkOutsideTx(ctx context.Context) error {
	scope := txscope.From(ctx)
	if scope == nil {
		return nil
	}
	operation := scope.Running()
	if operation == nil || mayOutlive(ctx, operation) {
		return nil
	}
	scope.Forbid(lockedInTx)
	return invalidf("%v", lockedInTx)
}

// forbidTx returns ctx for a function that runs under a lock. If ctx belongs to a transactional
// guard, getting the transaction from the result forces a rollback.
func forbidTx(ctx context.Context) context.Context {
	scope := txscope.From(ctx)
	if scope == nil {
		return ctx
	}
	return txscope.With(ctx, lockedScope{scope})
}

// A lockedScope is an operation's scope as seen under a lock that ends before the commit.
type lockedScope struct{ txscope.Scope }

// Handle returns the transaction, and forces it to roll back.
func (s lockedScope) Handle() any {
	s.Forbid(txUnderLock)
	return s.Scope.Handle()
}
