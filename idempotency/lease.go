package idempotency

import (
	"context"
	"errors"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/storecall"
)

// A leaseCall is one call of Do on a Guard that has a Store, and so owns records under a lease.
type leaseCall struct {
	guard   *Guard  // the Guard that was called
	request Request // the request being served

	ex      *Execution    // the execution for the latest claim; nil before the first
	claimed clock.Instant // just before the latest claim was sent
}

// do implements [Guard.Do]: it claims the key, then runs fn, takes over, or answers a duplicate.
func (c *leaseCall) do(ctx context.Context, fn Func) (Result, Info, error) {
	if err := ctx.Err(); err != nil {
		return Result{}, Info{}, storecall.ContextError(ctx)
	}
	g, r := c.guard, c.request
	g.calls.Begin()
	defer g.calls.End()
	claim, err := g.claimAndTrace(ctx, r, c)
	ex := c.ex
	if err != nil {
		if r.RunDegraded && errors.Is(err, ErrStoreUnavailable) {
			ex.Degraded = true
			return g.run(ctx, ex, c.claimed, fn)
		}
		c.undoClaim(ctx)
		return Result{}, Info{StoreErr: err}, err
	}
	defer g.startExpiry()
	if !claim.grantsOwnership() {
		return g.answerDuplicate(r.Key, claim)
	}
	ex.Attempt, ex.startedAt = claim.Record.Attempt, claim.Record.StartedAt
	if claim.Outcome == Created {
		return g.run(ctx, ex, c.claimed, fn)
	}
	ex.Takeover = true
	return g.takeOver(ctx, ex, c.claimed, claim.Record, fn)
}

// claim tries to claim the key in the store for a new execution, which it saves in c.ex.
func (c *leaseCall) claim(ctx context.Context) (Claim, error) {
	c.ex = c.guard.newExecution(c.request)
	c.claimed = c.guard.config.Clock.Now()
	claim, err := c.guard.claimRecord(ctx, c.request, c.ex.owner)
	if c.guard.windowed && claim.Outcome == Takeover {
		// The window has ended, although the store may keep the record a moment longer.
		claim.Outcome = Created
		c.ex.reconciled = true
	}
	return claim, err
}

// undoClaim abandons the latest claim, if any, so that it does not block the key.
func (c *leaseCall) undoClaim(ctx context.Context) {
	if c.ex != nil {
		c.guard.abandonUncertainClaim(ctx, c.ex)
	}
}

// claimRecord claims r's key for owner in the store, with retries, but without the Claimed hook.
func (g *Guard) claimRecord(ctx context.Context, r Request, owner Token) (Claim, error) {
	return storecall.Query(ctx, &g.calls, r.Key.Operation, "claim", g.defaultRetry(), func(ctx context.Context) (Claim, error) {
		return g.store.Claim(ctx, g.claimRequest(r, owner))
	})
}

// abandonUncertainClaim abandons a claim that got no reply, or whose operation will not execute. If the
// store applied it, it would block the key until the lease expires although nothing is running. If ctx
// is done, abandonUncertainClaim waits only briefly for the store and retries in the background.
func (g *Guard) abandonUncertainClaim(ctx context.Context, ex *Execution) {
	detached := context.WithoutCancel(ctx)
	abandonCtx := ctx
	once := storecall.Policy{Tries: 1, Timeout: g.config.StoreTimeout / 4}
	if ctx.Err() != nil {
		abandonCtx = detached
		once = storecall.Policy{Tries: 1, Timeout: g.calls.Grace}
	}
	err := g.abandon(abandonCtx, ex, once)
	if err != nil && !storecall.IsReply(err) && ctx.Err() != nil {
		g.calls.After(detached, g.config.StoreTimeout/4, func() { g.abandon(detached, ex, g.defaultRetry()) })
	}
}
