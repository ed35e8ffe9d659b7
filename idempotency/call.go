package idempotency

import (
	"context"
	"crypto/rand"
	"errors"

	"github.com/quorumlock/quorumlock/internal/guardcall"
	"github.com/quorumlock/quorumlock/internal/storecall"
)

// newCall validates a request, applies its options, and begins its session.
func (g *Guard) newCall(ctx context.Context, r Request, o guardcall.Options) (c *Call, err error) {
	c = &Call{Request: r, Options: o, Config: g.config, Calls: g.calls, rooms: &g.rooms}
	if o.NoRecord {
		c.Key.Value = rand.Text() // the operation may pass it to other systems
	} else if err := r.validate(); err != nil {
		return nil, err
	}
	if o.Window > 0 {
		c.applyWindow()
	}
	if c.session, err = g.driver.Begin(ctx, c); err != nil {
		return nil, err
	}
	if ctx.Err() != nil {
		return nil, storecall.ContextError(ctx)
	}
	return c, nil
}

// applyWindow sets the key and settings of a windowed record. Lease, Retention and UnknownRetry all
// equal the window, because no store can shorten a retention later. An interrupted record therefore
// expires instead of needing a Reconciler.
func (c *Call) applyWindow() {
	c.Key.Value = guardcall.WindowPrefix + c.Key.Value
	c.Config.Lease = c.Window
	c.Config.Retention = c.Window
	c.Config.UnknownRetry = c.Window
	c.Config.Reconciler = nil
	c.Calls.Grace = c.Config.replyGrace()
}

// serve is the path of every call: it claims the key, and then executes fn or answers a duplicate.
func (g *Guard) serve(ctx context.Context, c *Call, fn Func) (Result, Info, error) {
	g.calls.Begin()
	defer g.calls.End()
	claim, err := c.claimAndTrace(ctx)
	switch {
	case c.RunDegraded && errors.Is(err, ErrStoreUnavailable):
		c.ex.Degraded = true
		return c.execute(ctx, Claim{}, fn)
	case err != nil:
		c.session.Undo(ctx)
		return Result{}, Info{StoreErr: err}, err
	}
	defer g.startExpiry()
	if !claim.grantsOwnership() {
		return c.answerDuplicate(claim)
	}
	return c.execute(ctx, claim, fn)
}

// claimAndTrace claims the key, and reports the final outcome to the Claimed hook.
func (c *Call) claimAndTrace(ctx context.Context) (claim Claim, err error) {
	returned := false
	defer func() {
		if !returned { // a hook or the store panicked, so the operation will not run
			c.session.Undo(ctx)
		}
	}()
	switch {
	case c.NoRecord, c.Wait == 0 && c.Window == 0:
		claim, err = c.claim(ctx, false)
	case c.Wait == 0:
		claim, err = c.claimWithGrace(ctx, false)
	default:
		claim, err = c.claimOrWait(ctx)
	}
	reportable := err != nil || !c.NoRecord
	if hook := c.Config.Trace.Claimed; hook != nil && reportable {
		hook(ClaimEvent{
			Operation: c.Key.Operation, Key: c.Key.Digest(), Outcome: claim.Outcome, Age: claim.Age, Err: err, Context: ctx,
			NeedsOperator: claim.Outcome == Undecided && c.Config.Reconciler == nil && c.Window == 0,
		})
	}
	returned = true
	return claim, err
}

// claim tries once to claim the key, for a new execution with a new owner token.
func (c *Call) claim(ctx context.Context, polling bool) (Claim, error) {
	c.ex = &Execution{Key: c.Key, call: c, record: c.Key, owner: NewToken(), fingerprint: c.Fingerprint}
	if c.Window > 0 {
		// Operations use Value as a unique key, so a digest would reject deliberate repeats forever.
		c.ex.Key.Value = rand.Text()
	}
	return c.session.Claim(ctx, c.claimRequest(c.Request, c.ex.owner), polling)
}

func (c *Call) claimRequest(r Request, owner Token) ClaimRequest {
	return ClaimRequest{
		Key: r.Key, Fingerprint: r.Fingerprint, Alternates: r.Alternates, Owner: owner,
		Lease: c.Config.Lease, Retention: c.Config.Retention, Holder: c.Config.Holder,
	}
}

// execute calls fn, unless earlier attempts forbid that, and has the session store the outcome.
func (c *Call) execute(ctx context.Context, claim Claim, fn Func) (Result, Info, error) {
	c.ex.Attempt, c.ex.startedAt = claim.Record.Attempt, claim.Record.StartedAt
	info := Info{Outcome: claim.Outcome, Attempt: c.ex.Attempt, Degraded: c.ex.Degraded}
	detached := context.WithoutCancel(ctx)
	defer c.session.Close()

	var end Ending
	if running, settled := c.session.Start(detached, claim); settled != nil {
		end = *settled
		info.Replayed = end.Err == nil
	} else {
		end = c.run(detached, running, fn)
		info.Ran = true
	}
	info.Stored, info.StoreErr = end.StoreErr == nil, end.StoreErr
	return end.Result, info, maskNoEffect(end.Err)
}

// run calls fn, and then finishes the session and calls the Ran hook, even if fn panics. Only fn gets
// running, which ends with the ownership.
func (c *Call) run(detached, running context.Context, fn Func) (end Ending) {
	begun := c.Config.Clock.Now()
	// Overwrite errPanicked instead of calling recover, to keep a panic's stack trace and detect runtime.Goexit.
	result, err := Result{}, errPanicked
	defer func() {
		elapsed := c.Config.Clock.Now().Lower(begun)
		end = c.session.Finish(detached, result, err)
		if err != errPanicked {
			err = end.Err
		}
		if hook := c.Config.Trace.Ran; hook != nil {
			hook(RunEvent{
				Operation: c.ex.Key.Operation, Key: c.Key.Digest(), Attempt: c.ex.Attempt, Takeover: c.ex.Takeover, Degraded: c.ex.Degraded,
				Elapsed: elapsed, Err: err, Stored: end.StoreErr == nil, NoEffect: hadNoEffect(err), Context: detached,
			})
		}
	}()
	result, err = fn(running, c.ex)
	return end
}

// answerDuplicate returns the results of Do for a claim that did not make the caller the owner.
func (c *Call) answerDuplicate(claim Claim) (Result, Info, error) {
	info := Info{Outcome: claim.Outcome, Attempt: claim.Record.Attempt, Stored: true}
	switch claim.Outcome {
	case Replay:
		result, err := c.Config.Seal.decodeResult(c.Key, claim.Record.Response)
		if err == nil && result.Tombstone {
			err = ErrNotReplayable
		}
		info.Replayed = err == nil
		return result, info, err
	case Mismatch:
		return Result{}, info, ErrMismatch
	case Undecided:
		return Result{}, info, &UnknownError{claim.Record.Reason, claim.Left, claim.Record.Attempt}
	}
	return Result{}, info, &InProgressError{
		RetryAfter: max(min(claim.Age, claim.Left), minRetryAfter),
		Age:        claim.Age, StartedAt: claim.Record.StartedAt, Attempt: claim.Record.Attempt,
	}
}
