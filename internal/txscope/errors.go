package txscope

import (
	"context"
	"errors"
	"fmt"
)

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
