package txguard

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/internal/storecall"
	"github.com/quorumlock/quorumlock/internal/txscope"
)

// A scope implements [txscope.Scope]. It holds an operation's locks from pgstore.Hold and its
// AfterCommit functions until its transaction ends.
type scope struct {
	tx     Tx                      // the operation's transaction
	ctx    context.Context         // the context passed to the operation
	cancel context.CancelCauseFunc // cancels ctx, which interrupts tx

	timeout time.Duration // ExecTimeout, for each AfterCommit function
	disarm  func() bool   // keeps a later cancellation of ctx from interrupting tx

	afterCommit commitQueue // functions to run once tx has committed

	mu       sync.Mutex // guards the fields below
	returned bool       // the operation has returned
	asked    bool       // the operation has called Hold
	waiting  bool       // Hold is waiting for locks
	locks    *heldLocks // the locks taken by pgstore.Hold; nil until it succeeds
	mistake  error      // how the operation misused a lock; if set, it forces a rollback
}

const (
	heldTwice = txscope.HoldMistake("called pgstore.Hold twice in one transaction, which could deadlock: " +
		"pass all keys in one call")
	staleSnapshot = txscope.HoldMistake("called pgstore.Hold under REPEATABLE READ or SERIALIZABLE, where the snapshot " +
		"is older than the lock: if no operation of this guard relies on that level, " +
		"set TxConfig.Isolation to sql.LevelReadCommitted")
)

// newScope returns the scope of an operation that starts now. If its context is canceled before
// markReturned, it interrupts tx, which frees the key even if the operation ignores its context.
func newScope(ctx context.Context, tx Tx, timeout time.Duration) *scope {
	s := &scope{tx: tx, timeout: timeout}
	s.ctx, s.cancel = context.WithCancelCause(txscope.With(ctx, s))
	s.disarm = context.AfterFunc(s.ctx, func() { tx.Interrupt() })
	return s
}

// Handle returns the SQL driver's transaction, for pgstore.Tx and pgstore.TxPgx.
func (s *scope) Handle() any { return s.tx.Handle() }

func (s *scope) AfterCommit(ctx context.Context, f func(context.Context)) {
	detached := txscope.With(context.WithoutCancel(ctx), nil)
	s.afterCommit.add(func() {
		ctx, cancel := context.WithTimeout(detached, s.timeout)
		defer cancel()
		f(ctx)
	})
}

// Hold acquires locks with lock, and keeps them until the transaction ends; see pgstore.Hold.
func (s *scope) Hold(ctx context.Context, lock txscope.LockFunc) error {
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
		return storecall.Invalidf("%w", txscope.ErrNoTransaction)
	}
	return nil
}

// beginWait records that pgstore.Hold waits for locks, until endWait. It fails if the operation has
// returned, already awaits or holds locks, or reads from a snapshot that would be older than the locks.
func (s *scope) beginWait() error {
	s.mu.Lock() // also keeps the session from using tx during the query
	defer s.mu.Unlock()
	if s.returned {
		return storecall.Invalidf("%w", txscope.ErrNoTransaction)
	}
	s.asked = true
	if s.waiting || s.locks != nil {
		s.mistake = storecall.Invalidf("%w", heldTwice)
		return s.mistake
	}
	// Do not use the context of Hold: if it expired, the SQL driver would close the connection.
	stale, err := s.tx.KeepsSnapshot(s.ctx)
	if err != nil {
		return fmt.Errorf("pgstore: Hold: read the isolation level: %w", err)
	}
	if stale {
		s.mistake = storecall.Invalidf("%w", staleSnapshot)
		return s.mistake
	}
	s.waiting = true
	return nil
}

// endWait records that Hold is no longer waiting for locks.
func (s *scope) endWait() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.waiting = false
}

// adoptLocks keeps locks until the transaction ends, and cancels the operation if one is lost. If
// the operation has already returned, it does nothing and reports false.
func (s *scope) adoptLocks(locks *heldLocks) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.returned {
		return false
	}
	s.locks = locks
	locks.watch(s.ctx, s.cancel)
	return true
}

// MissedLock reports whether the operation has called Hold, and no call has succeeded.
func (s *scope) MissedLock() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.asked && s.locks == nil
}

// markReturned records that the operation's function has returned, after which pgstore.Hold fails.
func (s *scope) markReturned() {
	s.disarm()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.returned = true
}

// Running returns the operation's context, or nil if its function has returned.
func (s *scope) Running() context.Context {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.returned {
		return nil
	}
	return s.ctx
}

// Forbid forces a rollback because of m, unless the operation has returned.
func (s *scope) Forbid(m txscope.HoldMistake) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.returned {
		s.mistake = storecall.Invalidf("%w", m)
	}
}

// checkCommit returns an error if the operation misused or lost a lock, and so must not
// commit. The operation must have returned, so that the fields no longer change.
func (s *scope) checkCommit() error {
	if s.mistake != nil {
		return s.mistake
	}
	if s.locks != nil {
		return s.locks.check()
	}
	return nil
}
