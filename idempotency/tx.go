package idempotency

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/guardaccess"
	"github.com/quorumlock/quorumlock/internal/storecall"
)

// A txStore begins the transactions of a transactional Guard, and claims keys in them.
type txStore = guardaccess.TxStore[ClaimRequest, Claim, Key, Record]

// A txCall is one call of a transactional Guard. The claim, the operation's writes and the
// result commit together or not at all. So there is no lease, and no store call is repeated:
// after a failure, the transaction that it belonged to is gone.
type txCall struct {
	guard      *Guard          // the transactional Guard that was called
	request    Request         // the request being served
	unrecorded bool            // the request has no key, and gets only a transaction, without a record
	caller     context.Context // the context passed to Do
	arrived    clock.Instant   // when the call began

	ex *Execution     // the execution for the latest successful claim
	tx guardaccess.Tx // the open transaction; nil unless the latest claim's outcome is Created

	// replay is the transaction of a duplicate that waits for a standby. open sets it before the
	// wait: a timeout loses open's result, but claim must still extend the record's retention and
	// report ErrNotReplicated.
	replay atomic.Pointer[guardaccess.ReplayTx]
}

// do implements [Guard.Do]: it claims the key in a transaction, then runs fn or answers a duplicate.
func (c *txCall) do(ctx context.Context, fn Func) (Result, Info, error) {
	if err := c.validate(ctx); err != nil {
		return Result{}, Info{}, err
	}
	g := c.guard
	g.calls.Begin()
	defer g.calls.End()
	c.caller = ctx
	c.arrived = g.config.Clock.Now()
	claim, err := c.begin(ctx)
	if err != nil {
		return Result{}, Info{StoreErr: err}, err
	}
	defer g.startExpiry()
	if claim.Outcome != Created {
		return g.answerDuplicate(c.request.Key, claim)
	}
	return c.run(context.WithoutCancel(ctx), c.tx, c.ex, fn)
}

// validate rejects RunDegraded, a Do inside another transactional execution, and a done ctx.
func (c *txCall) validate(ctx context.Context) error {
	outer := guardaccess.ScopeOf(ctx)
	switch {
	case c.request.RunDegraded:
		return invalidf("Request.RunDegraded is set: a transactional guard cannot run an operation without its database")
	case outer != nil && outer.Running() != nil:
		return invalidf("nested Do: a second transaction would commit separately and could deadlock the pool; write through the enclosing one")
	case ctx.Err() != nil:
		return storecall.ContextError(ctx)
	}
	return nil
}

// run executes fn, commits or rolls back tx, and then releases locks and runs AfterCommit functions.
func (c *txCall) run(ctx context.Context, tx guardaccess.Tx, ex *Execution, fn Func) (Result, Info, error) {
	config := &c.guard.config
	begun := config.Clock.Now()
	limited, cancel := context.WithTimeoutCause(ctx, config.ExecTimeout, guardaccess.ErrTimeout)
	defer cancel()
	scope := newTxScope(limited, c.guard, tx)
	outcome := notCommitted
	defer func() { scope.close(outcome) }()
	returned := false
	defer func() {
		if !returned {
			elapsed := config.Clock.Now().Lower(begun)
			err := c.rollback(ctx, tx)
			config.Trace.ran(ctx, ex, elapsed, err == nil, errPanicked)
		}
	}()
	result, err := c.execute(scope, ex, fn)
	returned = true
	elapsed := config.Clock.Now().Lower(begun)

	info := Info{Outcome: Created, Attempt: ex.Attempt, Ran: true}
	switch err {
	case nil:
		outcome = maybeCommitting // in case the store or a hook panics
		err = c.commit(ctx, scope, tx.Commit, result)
		outcome = commitOutcome(err)
		info.StoreErr = err
	case guardaccess.ErrReject:
		err = c.commit(ctx, scope, tx.Reject, result)
		info.StoreErr = err
	default:
		info.StoreErr = c.rollback(ctx, tx)
		if errors.Is(info.StoreErr, guardaccess.ErrEnded) {
			err = fmt.Errorf("idempotency: %w: %w", info.StoreErr, err)
		}
	}
	info.Stored = info.StoreErr == nil
	config.Trace.ran(ctx, ex, elapsed, info.Stored, err)
	if err != nil {
		return Result{}, info, maskNoEffect(err)
	}
	return result, info, nil
}

// execute calls fn, and returns an error if the transaction must roll back: fn failed, timed out or
// returned too large a response, or scope.checkCommit failed. It passes ErrReject through.
func (c *txCall) execute(scope *txScope, ex *Execution, fn Func) (Result, error) {
	config := &c.guard.config
	defer scope.cancel(nil)
	result, err := scope.run(ex, fn)
	timedOut := scope.ctx.Err() != nil // unless a lease has ended, which is checked afterward
	forbidden := scope.checkCommit()
	failed := err != nil && err != guardaccess.ErrReject
	switch {
	case forbidden != nil && !failed:
		return Result{}, forbidden
	case forbidden != nil && !errors.Is(err, forbidden):
		return Result{}, fmt.Errorf("%w; the operation returned: %w", forbidden, err)
	case failed && timedOut:
		return Result{}, fmt.Errorf("%w: %w", err, guardaccess.ErrTimeout)
	case failed:
		return Result{}, err
	case timedOut:
		return Result{}, fmt.Errorf("idempotency: %w", guardaccess.ErrTimeout)
	case len(result.Response) > config.MaxResponse:
		return Result{}, fmt.Errorf("idempotency: the response has %d bytes, but MaxResponse is %d", len(result.Response), config.MaxResponse)
	}
	return result, err
}

// commit stores result and commits by calling finish, which is Tx.Commit or Tx.Reject. Its error
// never matches ErrStoreUnavailable, which would tell the caller that nothing was executed.
func (c *txCall) commit(ctx context.Context, scope *txScope, finish func(context.Context, []byte, func() error) error, result Result) error {
	response := c.guard.encodeResult(c.request.Key, result)
	err := c.end(ctx, "complete", func(ctx context.Context) error { return finish(ctx, response, scope.checkCommit) })
	switch {
	case err == nil:
		return nil
	case errors.Is(err, guardaccess.ErrRolledBack), errors.Is(err, guardaccess.ErrEnded):
		return fmt.Errorf("idempotency: commit: %w", err)
	}
	unknown := &UnknownError{Reason: "the commit was not confirmed", RetryAfter: minRetryAfter, Attempt: 1}
	return fmt.Errorf("%w: %w", unknown, err)
}

// commitOutcome returns what the error of txCall.commit shows about the operation's writes.
func commitOutcome(err error) txOutcome {
	switch {
	case err == nil:
		return committed
	case errors.Is(err, ErrUnknown):
		return maybeCommitting
	}
	return notCommitted
}

// rollback rolls back tx, as the traced step "abandon".
func (c *txCall) rollback(ctx context.Context, tx guardaccess.Tx) error {
	return c.end(ctx, "abandon", tx.Rollback)
}

// end runs call, which commits or rolls back, for at most StoreTimeout, and traces it as step.
func (c *txCall) end(ctx context.Context, step string, call func(context.Context) error) error {
	g := c.guard
	begun := g.config.Clock.Now()
	_, err := storecall.AwaitFor(ctx, &g.calls, g.config.StoreTimeout, func(ctx context.Context) (struct{}, error) {
		return struct{}{}, call(ctx)
	})
	g.config.Trace.called(ctx, c.request.Key.Operation, step, 1, g.config.Clock.Now().Lower(begun), err)
	return err
}
