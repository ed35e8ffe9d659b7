package idempotency

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/guardaccess"
)

type txStore = guardaccess.TxStore[ClaimRequest, Claim, Key, Record]

// A txCall is one call of a transactional Guard. The claim, the operation's writes and the
// result commit together or not at all. So there is no lease, and no store call is repeated:
// after a failure, the transaction that it belonged to is gone.
type txCall struct {
	guard      *Guard
	request    Request
	unrecorded bool          // the request has no record
	arrived    clock.Instant // when the call began

	ex *Execution     // of the latest claim
	tx guardaccess.Tx // nil unless the outcome of the latest claim is Created
}

// do implements [Guard.Do].
func (c *txCall) do(ctx context.Context, fn Func) (Result, Info, error) {
	if err := c.validate(ctx); err != nil {
		return Result{}, Info{}, err
	}
	g := c.guard
	g.calls.begin()
	defer g.calls.end()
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

func (c *txCall) validate(ctx context.Context) error {
	outer := guardaccess.ScopeOf(ctx)
	switch {
	case c.request.RunDegraded:
		return invalidf("Request.RunDegraded is set: a transactional guard cannot run an operation without its database")
	case outer != nil && !outer.Returned.Load():
		return invalidf("nested Do: a second transaction would commit separately and could deadlock the pool; write through the enclosing one")
	case ctx.Err() != nil:
		return contextError(ctx)
	}
	return nil
}

// begin begins the transaction and claims the key, if the request has a record.
func (c *txCall) begin(ctx context.Context) (Claim, error) {
	if !c.unrecorded {
		return c.guard.claimAndTrace(ctx, c.request, c)
	}
	claim, err := c.claim(ctx)
	if err != nil {
		c.guard.traceClaim(ctx, c.request.Key, claim, err)
	}
	return claim, err
}

func (c *txCall) claim(ctx context.Context) (Claim, error) {
	g := c.guard
	ex := g.newExecution(c.request)
	ex.Attempt = 1
	opened := make(chan guardaccess.Tx, 1)
	accepted := false
	defer func() {
		if !accepted { // the claim may succeed after its timeout, or a hook may have panicked
			c.discard(context.WithoutCancel(ctx), opened)
		}
	}()
	once := retryPolicy{1, g.config.StoreTimeout}
	claim, err := queryStore(ctx, g, ex.Key.Operation, "claim", once, func(ctx context.Context) (Claim, error) {
		defer close(opened)
		tx, claim, err := c.open(ctx, ex.owner)
		opened <- tx
		return claim, err
	})
	if err != nil {
		return Claim{}, err
	}
	accepted = true
	c.ex, c.tx = ex, <-opened
	return claim, nil
}

func (c *txCall) release(ctx context.Context) {
	tx := c.tx
	c.tx = nil
	if tx != nil {
		c.end(context.WithoutCancel(ctx), "abandon", tx.Rollback)
	}
}

func (c *txCall) open(ctx context.Context, owner Token) (guardaccess.Tx, Claim, error) {
	if c.unrecorded {
		tx, err := c.guard.txStore.Begin(ctx)
		return tx, Claim{Outcome: Created}, err
	}
	return c.guard.txStore.Claim(ctx, c.guard.claimRequest(c.request, owner), c.overtime)
}

// overtime returns how long after its expiry a record still counts. A request without a key is a
// duplicate if it arrived within the window, even if a busy pool or a slow commit then delays it.
func (c *txCall) overtime() time.Duration {
	if !c.guard.keyless {
		return 0
	}
	return c.guard.config.Clock.Now().Lower(c.arrived)
}

// discard rolls back the transaction that arrives on opened, if any, in the background.
func (c *txCall) discard(ctx context.Context, opened <-chan guardaccess.Tx) {
	c.guard.runAfter(ctx, 0, func() {
		if tx := <-opened; tx != nil {
			c.end(ctx, "abandon", tx.Rollback)
		}
	})
}

// run calls fn and ends tx.
func (c *txCall) run(ctx context.Context, tx guardaccess.Tx, ex *Execution, fn Func) (Result, Info, error) {
	config := &c.guard.config
	begun := config.Clock.Now()
	returned := false
	defer func() {
		if !returned {
			elapsed := config.Clock.Now().Lower(begun)
			err := c.end(ctx, "abandon", tx.Rollback)
			config.Trace.ran(ctx, ex, elapsed, err == nil, errPanicked)
		}
	}()
	result, err := c.execute(ctx, tx, ex, fn)
	returned = true
	elapsed := config.Clock.Now().Lower(begun)

	info := Info{Outcome: Created, Attempt: ex.Attempt, Ran: true}
	switch err {
	case nil:
		err = c.commit(ctx, tx.Commit, result)
		info.StoreErr = err
	case guardaccess.ErrReject:
		err = c.commit(ctx, tx.Reject, result)
		info.StoreErr = err
	default:
		info.StoreErr = c.end(ctx, "abandon", tx.Rollback)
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

// execute calls fn under ExecTimeout. It fails if fn's result is too late or too large to store.
func (c *txCall) execute(ctx context.Context, tx guardaccess.Tx, ex *Execution, fn Func) (Result, error) {
	config := &c.guard.config
	scope := &guardaccess.Scope{Handle: tx.Handle()}
	defer scope.Returned.Store(true)
	ctx, cancel := context.WithTimeoutCause(guardaccess.WithScope(ctx, scope), config.ExecTimeout, guardaccess.ErrTimeout)
	defer cancel()
	stop := context.AfterFunc(ctx, tx.Interrupt) // frees the key even if fn ignores its context
	defer stop()

	result, err := fn(ctx, ex)
	stop()
	timedOut := ctx.Err() != nil
	failed := err != nil && err != guardaccess.ErrReject
	switch {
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

// commit stores result by calling finish, which is Tx.Commit or Tx.Reject. Its error never
// matches ErrStoreUnavailable, which would tell the caller that nothing ran.
func (c *txCall) commit(ctx context.Context, finish func(context.Context, []byte) error, result Result) error {
	response := c.guard.encodeResult(c.request.Key, result)
	err := c.end(ctx, "complete", func(ctx context.Context) error { return finish(ctx, response) })
	switch {
	case err == nil:
		return nil
	case errors.Is(err, guardaccess.ErrRolledBack), errors.Is(err, guardaccess.ErrEnded):
		return fmt.Errorf("idempotency: commit: %w", err)
	}
	unknown := &UnknownError{Reason: "the commit was not confirmed", RetryAfter: minRetryAfter, Attempt: 1}
	return fmt.Errorf("%w: %w", unknown, err)
}

// end makes the store call that ends the transaction.
func (c *txCall) end(ctx context.Context, step string, call func(context.Context) error) error {
	g := c.guard
	begun := g.config.Clock.Now()
	_, err := awaitWithTimeout(ctx, g, g.config.StoreTimeout, func(ctx context.Context) (struct{}, error) {
		return struct{}{}, call(ctx)
	})
	g.config.Trace.called(ctx, c.request.Key.Operation, step, 1, g.config.Clock.Now().Lower(begun), err)
	return err
}
