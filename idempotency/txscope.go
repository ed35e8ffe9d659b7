package idempotency

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/internal/guardaccess"
)

// A txScope implements [guardaccess.Scope]. It holds an operation's locks from pgstore.Hold and its
// AfterCommit functions until its transaction ends.
type txScope struct {
	guard  *Guard                  // the Guard that runs the operation
	tx     guardaccess.Tx          // the operation's transaction
	ctx    context.Context         // the context passed to the operation
	cancel context.CancelCauseFunc // cancels ctx, which interrupts tx

	afterCommit commitQueue // functions to run once tx has committed

	mu       sync.Mutex // guards the fields below
	returned bool       // the operation has returned
	waiting  bool       // Hold is waiting for locks
	locks    *heldLocks // the locks taken by pgstore.Hold; nil until it succeeds
	mistake  error      // how the operation misused a lock; if set, it forces a rollback
}

// A txOutcome says whether an operation's writes are committed, are not, or may yet be.
type txOutcome uint8

const (
	notCommitted txOutcome = iota
	maybeCommitting
	committed
)

// uncertainHold is how long locks outlast a commit that was not confirmed.
const uncertainHold = 5 * time.Second

const (
	heldTwice = guardaccess.HoldMistake("called pgstore.Hold twice in one transaction, which could deadlock: " +
		"pass all keys in one call")
	staleSnapshot = guardaccess.HoldMistake("called pgstore.Hold under REPEATABLE READ or SERIALIZABLE, where the snapshot " +
		"is older than the lock: if no operation of this guard relies on that level, " +
		"set TxConfig.Isolation to sql.LevelReadCommitted")
)

// newTxScope returns the scope of an operation that starts now. The caller must run it, end tx, and close it.
func newTxScope(ctx context.Context, g *Guard, tx guardaccess.Tx) *txScope {
	s := &txScope{guard: g, tx: tx}
	s.ctx, s.cancel = context.WithCancelCause(guardaccess.WithScope(ctx, s))
	return s
}

// run calls the operation. If its context is canceled meanwhile, run interrupts the transaction,
// which frees the key even if fn ignores its context.
func (s *txScope) run(ex *Execution, fn Func) (Result, error) {
	defer s.markReturned()
	stop := context.AfterFunc(s.ctx, func() { s.tx.Interrupt() })
	defer stop()
	return fn(s.ctx, ex)
}

// Handle returns the driver's transaction, for pgstore.Tx and pgstore.TxPgx.
func (s *txScope) Handle() any { return s.tx.Handle() }

func (s *txScope) AfterCommit(ctx context.Context, f func(context.Context)) {
	detached := guardaccess.WithScope(context.WithoutCancel(ctx), nil)
	s.afterCommit.add(func() {
		ctx, cancel := context.WithTimeout(detached, s.guard.config.ExecTimeout)
		defer cancel()
		f(ctx)
	})
}

// Hold acquires locks with lock, and keeps them until the transaction ends; see pgstore.Hold.
func (s *txScope) Hold(ctx context.Context, lock guardaccess.LockFunc) error {
	if err := s.beginWait(); err != nil {
		return err
	}
	defer s.endWait()
	locks, err := acquireLocks(ctx, s.ctx, lock)
	if err != nil {
		return err
	}
	if !s.adoptLocks(locks) {
		locks.release()
		return invalidf("%w", guardaccess.ErrNoTransaction)
	}
	return nil
}

// beginWait records that pgstore.Hold waits for locks, until endWait. It fails if the operation has
// returned, already awaits or holds locks, or reads from a snapshot that would be older than the locks.
func (s *txScope) beginWait() error {
	s.mu.Lock() // also keeps the Guard from using tx during the query
	defer s.mu.Unlock()
	if s.returned {
		return invalidf("%w", guardaccess.ErrNoTransaction)
	}
	if s.waiting || s.locks != nil {
		s.mistake = invalidf("%w", heldTwice)
		return s.mistake
	}
	// Do not use the context of Hold: if it expired, the driver would close the connection.
	stale, err := s.tx.KeepsSnapshot(s.ctx)
	if err != nil {
		return fmt.Errorf("pgstore: Hold: read the isolation level: %w", err)
	}
	if stale {
		s.mistake = invalidf("%w", staleSnapshot)
		return s.mistake
	}
	s.waiting = true
	return nil
}

// endWait records that Hold is no longer waiting for locks.
func (s *txScope) endWait() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.waiting = false
}

// adoptLocks keeps locks until the transaction ends, and cancels the operation if one is lost. If
// the operation has already returned, it does nothing and reports false.
func (s *txScope) adoptLocks(locks *heldLocks) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.returned {
		return false
	}
	s.locks = locks
	locks.watch(s.ctx, s.cancel)
	return true
}

// markReturned records that the operation's function has returned, after which pgstore.Hold fails.
func (s *txScope) markReturned() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.returned = true
}

// Running returns the operation's context, or nil if its function has returned.
func (s *txScope) Running() context.Context {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.returned {
		return nil
	}
	return s.ctx
}

// Forbid forces a rollback because of m, unless the operation has returned.
func (s *txScope) Forbid(m guardaccess.HoldMistake) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.returned {
		s.mistake = invalidf("%w", m)
	}
}

// checkCommit returns an error if the operation misused or lost a lock, and so must not
// commit. The operation must have returned, so that the fields no longer change.
func (s *txScope) checkCommit() error {
	if s.mistake != nil {
		return s.mistake
	}
	if s.locks != nil {
		return s.locks.check()
	}
	return nil
}

// close releases the locks of an ended transaction and, if it committed, runs s.afterCommit.
func (s *txScope) close(outcome txOutcome) {
	s.releaseLocks(outcome)
	if outcome == committed {
		s.afterCommit.run()
	}
}

// releaseLocks releases the locks of Hold, but only after uncertainHold if a commit may be running.
func (s *txScope) releaseLocks(outcome txOutcome) {
	if s.locks == nil {
		return
	}
	if outcome == maybeCommitting {
		s.guard.calls.After(context.Background(), uncertainHold, s.locks.release)
		return
	}
	s.locks.release()
}
