package txguard

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/internal/guardcall"
	"github.com/quorumlock/quorumlock/internal/storecall"
	"github.com/quorumlock/quorumlock/internal/txscope"
)

// uncertainHold is how long locks outlast an unconfirmed commit, which the server may still be running.
const uncertainHold = 5 * time.Second

// Start returns the operation's context, which carries its scope. A call with NoRecord keeps its
// caller's deadline: a retry could not find a later commit, and would execute again.
func (s *session) Start(ctx context.Context, _ idempotency.Claim) (context.Context, *idempotency.Ending) {
	limit, cause := s.Config.ExecTimeout, txscope.ErrTimeout
	if deadline, ok := s.caller.Deadline(); ok && s.NoRecord && time.Until(deadline) < limit {
		limit, cause = time.Until(deadline), txscope.ErrDeadline
	}
	ctx, s.stopTimer = context.WithTimeoutCause(ctx, limit, cause)
	s.scope = newScope(ctx, s.tx, s.Config.ExecTimeout)
	return s.scope.ctx, nil
}

// Finish commits the operation's writes and result, commits only the result, or rolls back.
func (s *session) Finish(ctx context.Context, result idempotency.Result, err error) idempotency.Ending {
	defer s.Undo(ctx) // in case err's Is or Unwrap method panics
	err = s.review(result, err)
	tx := s.tx
	s.tx = nil
	switch err {
	case nil:
		s.maybeCommitting = true // in case the store or a hook panics
		err = s.commit(ctx, tx, tx.Commit, result)
		s.maybeCommitting = errors.Is(err, idempotency.ErrUnknown)
		s.committed = err == nil
	case guardcall.ErrReject:
		err = s.commit(ctx, tx, tx.Reject, result)
	default:
		storeErr := s.rollback(ctx, tx)
		if errors.Is(storeErr, txscope.ErrEnded) {
			err = fmt.Errorf("idempotency: %w: %w", storeErr, err)
		}
		return idempotency.Ending{Err: err, StoreErr: storeErr}
	}
	if err != nil {
		return idempotency.Ending{Err: err, StoreErr: err}
	}
	return idempotency.Ending{Result: result}
}

// Close releases the locks of Hold and, if the transaction has committed, runs the AfterCommit functions.
func (s *session) Close() {
	s.stopTimer()
	s.releaseLocks()
	if !s.committed {
		return
	}
	if s.Window > 0 {
		running, stop := context.WithCancel(context.WithoutCancel(s.caller))
		defer stop()
		s.Calls.After(running, s.Window/3, func() { s.keepWindowOpen(running) })
	}
	s.scope.afterCommit.run()
}

// keepWindowOpen restarts the record's window now and after each third of it, until ctx is done. The
// client has no response while the AfterCommit functions run, so its next click is still a duplicate.
func (s *session) keepWindowOpen(ctx context.Context) {
	for ctx.Err() == nil {
		// Ignore the error: the operation has committed, and the next restart may succeed.
		storecall.AwaitFor(ctx, &s.Calls, s.Config.StoreTimeout, func(ctx context.Context) (struct{}, error) {
			return struct{}{}, s.scope.tx.Retain(ctx)
		})
		clock.Sleep(ctx, s.Config.Clock, s.Window/3)
	}
}

// releaseLocks releases the locks of Hold, but only after uncertainHold if a commit may be running.
func (s *session) releaseLocks() {
	if s.scope.locks == nil {
		return
	}
	if s.maybeCommitting {
		s.Calls.After(context.Background(), uncertainHold, s.scope.locks.release)
		return
	}
	s.scope.locks.release()
}

// review ends the operation's scope, and returns an error if the transaction must roll back: the
// operation failed, timed out, returned too large a response, or misused or lost a lock. It passes
// ErrReject through.
func (s *session) review(result idempotency.Result, err error) error {
	defer s.scope.cancel(nil)
	s.scope.markReturned()
	cause := context.Cause(s.scope.ctx)
	timedOut := cause != nil // or a lock of Hold was lost, which takes precedence below
	forbidden := s.scope.checkCommit()
	failed := err != nil && err != guardcall.ErrReject
	switch {
	case forbidden != nil && !failed:
		return forbidden
	case forbidden != nil && !errors.Is(err, forbidden):
		return fmt.Errorf("%w; the operation returned: %w", forbidden, err)
	case failed && timedOut:
		return fmt.Errorf("%w: %w", err, cause)
	case failed:
		return err
	case timedOut:
		return fmt.Errorf("idempotency: %w", cause)
	case len(result.Response) > s.Config.MaxResponse:
		return fmt.Errorf("idempotency: the response has %d bytes, but MaxResponse is %d", len(result.Response), s.Config.MaxResponse)
	}
	return err
}

// commit stores result and commits by calling finish, which is tx.Commit or tx.Reject. Its error
// never matches ErrStoreUnavailable, which would tell the caller that nothing was executed.
func (s *session) commit(ctx context.Context, tx *turnTx, finish func(context.Context, []byte, func() error) error, result idempotency.Result) error {
	response := s.Encode(result)
	err := s.end(ctx, tx, "complete", func(ctx context.Context) error { return finish(ctx, response, s.scope.checkCommit) })
	switch {
	case err == nil:
		return nil
	case errors.Is(err, txscope.ErrRolledBack), errors.Is(err, txscope.ErrEnded):
		return fmt.Errorf("idempotency: commit: %w", err)
	}
	unknown := &idempotency.UnknownError{Reason: "the commit was not confirmed", RetryAfter: time.Second, Attempt: 1}
	return fmt.Errorf("%w: %w", unknown, err)
}

// rollback rolls back tx, as the traced step "abandon".
func (s *session) rollback(ctx context.Context, tx *turnTx) error {
	return s.end(ctx, tx, "abandon", tx.Rollback)
}

// end runs call, which commits or rolls back tx, for at most StoreTimeout, and traces it as step. The
// turn of tx ends only when call returns, because its connection is in use until then.
func (s *session) end(ctx context.Context, tx *turnTx, step string, call func(context.Context) error) error {
	begun := s.Config.Clock.Now()
	_, err := storecall.AwaitFor(ctx, &s.Calls, s.Config.StoreTimeout, func(ctx context.Context) (struct{}, error) {
		defer tx.endTurn()
		return struct{}{}, call(ctx)
	})
	s.trace(ctx, step, begun, err)
	return err
}
