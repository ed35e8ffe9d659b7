package idempotency

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/storecall"
)

// renewer renews the lease of one execution. It cancels the execution's context
// when the lease is lost or ExecTimeout elapses.
type renewer struct {
	*lease                         // the lease that is renewed
	end    context.CancelCauseFunc // cancels the execution's context

	begun     clock.Instant // when the execution started
	renewedAt clock.Instant // just before the last successful claim or renewal was sent
	triedAt   clock.Instant // when a renewal was last tried
	err       error         // why the last renewal failed, or nil
}

// startRenewal starts renewing the lease of the latest claim. It returns the execution's context,
// and a function that stops renewal and waits for its goroutine to exit.
func (l *lease) startRenewal(ctx context.Context) (run context.Context, stop func()) {
	run, end := context.WithCancelCause(ctx)
	work, done := context.WithCancel(ctx)
	r := &renewer{lease: l, end: end, begun: l.Config.Clock.Now(), renewedAt: l.claimed, triedAt: l.claimed}
	var wait sync.WaitGroup
	wait.Go(func() {
		defer func() { // the caller cannot recover a panic in this goroutine
			if p := recover(); p != nil {
				end(fmt.Errorf("%w: panic during renewal: %v", ErrLeaseLost, p))
			}
		}()
		r.run(work)
	})
	return run, func() {
		done()
		wait.Wait()
		end(nil)
	}
}

// run renews the lease until work is done, the lease is lost or ExecTimeout elapses.
func (r *renewer) run(work context.Context) {
	for {
		next, wait := r.nextAction(r.Config.Clock.Now())
		switch next {
		case timeout:
			r.end(fmt.Errorf("idempotency: execution timed out after %v: %w", r.Config.ExecTimeout, context.DeadlineExceeded))
			return
		case lapsed:
			r.reportLoss(work, r.lapseError())
			return
		case renew:
			if err := r.renew(work); err != nil {
				r.reportLoss(work, err)
				return
			}
		case idle:
			if clock.Sleep(work, r.Config.Clock, wait) != nil {
				return
			}
		}
	}
}

// A renewerAction is a renewer's next step: wait, renew, or cancel after a lapse or a timeout.
type renewerAction uint8

const (
	idle renewerAction = iota
	renew
	lapsed
	timeout
)

// leaseMargin returns how long before the earliest possible lease expiry an execution is canceled.
// The store's clock may run faster than the local one, and the execution needs time to stop.
func leaseMargin(lease time.Duration) time.Duration { return lease / 10 }

// nextAction returns the action that is due now, or idle and the time to wait.
func (r *renewer) nextAction(now clock.Instant) (renewerAction, time.Duration) {
	c := &r.Config
	every := c.Lease / 3
	if r.err != nil {
		every = c.Lease / 12
	}
	untilTimeout := c.ExecTimeout - now.Lower(r.begun)
	untilLapse := c.Lease - leaseMargin(c.Lease) - now.Upper(r.renewedAt)
	untilRenewal := every - now.Lower(r.triedAt)
	switch {
	case untilTimeout <= 0:
		return timeout, 0
	case r.ex.Degraded: // there is no lease
		return idle, untilTimeout
	case untilLapse <= 0:
		return lapsed, 0
	case untilRenewal <= 0:
		return renew, 0
	}
	return idle, min(untilTimeout, untilLapse, untilRenewal)
}

// renew tries once to renew the lease. It returns an error only if the lease is known to be lost.
// If the store does not reply, the lease remains valid until its last confirmed expiry.
func (r *renewer) renew(ctx context.Context) error {
	c := &r.Config
	sent := c.Clock.Now()
	r.triedAt = sent
	once := storecall.Policy{Tries: 1, Timeout: min(c.StoreTimeout, c.Lease/3, c.Lease-leaseMargin(c.Lease)-sent.Upper(r.renewedAt))}
	err := r.Calls.Do(ctx, r.ex.Key.Operation, "renew", once, func(ctx context.Context) error {
		return r.store.Renew(ctx, RenewRequest{r.ex.record, r.ex.owner, c.Lease, c.Retention})
	})
	r.err = err
	switch {
	case err == nil:
		r.renewedAt = sent
	case storecall.IsReply(err):
		return err
	}
	return nil
}

// lapseError returns the reason why the lease was not renewed in time. It only quotes the
// store's error: to a caller of Do, ErrStoreUnavailable means that nothing was executed.
func (r *renewer) lapseError() error {
	const lapse = "renewal did not succeed in time"
	switch {
	case r.err == nil:
		return fmt.Errorf("%w: %s", ErrLeaseLost, lapse)
	case errors.Is(r.err, context.DeadlineExceeded):
		return fmt.Errorf("%w: %s: it got no connection to the store, or no reply; "+
			"if the application can use up the store's connections, give the store its own pool", ErrLeaseLost, lapse)
	}
	return fmt.Errorf("%w: %s: %v", ErrLeaseLost, lapse, r.err)
}

// reportLoss cancels the execution with err, the reason for losing its lease, and calls Trace.Lost.
func (r *renewer) reportLoss(ctx context.Context, err error) {
	r.end(err)
	if hook := r.Config.Trace.Lost; hook != nil {
		hook(LostEvent{Operation: r.ex.Key.Operation, Key: r.Key.Digest(), Attempt: r.ex.Attempt, Err: err, Context: ctx})
	}
}
