package idempotency

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/guardaccess"
	"github.com/quorumlock/quorumlock/internal/storecall"
)

// takeOver reconciles the earlier attempts, and executes fn only if they certainly had no effect.
func (g *Guard) takeOver(ctx context.Context, ex *Execution, claimed clock.Instant, before Record, fn Func) (Result, Info, error) {
	ex.fingerprint = before.Fingerprint // may be one of the request's Alternates
	info := Info{Outcome: Takeover, Attempt: ex.Attempt}
	detached := context.WithoutCancel(ctx)
	run, stop := g.startRenewal(detached, ex, claimed)
	answered := false
	defer func() {
		stop()
		if !answered {
			g.markUnknown(detached, ex, "the Reconciler panicked", g.config.UnknownRetry)
		}
	}()
	verdict := g.reconcile(run, before)
	answered = true
	if verdict.kind == didNotHappen && run.Err() != nil {
		verdict = CannotTell(context.Cause(run).Error())
	}
	switch verdict.kind {
	case happened:
		stop()
		info.Replayed = true
		info.StoreErr = g.complete(detached, ex, verdict.result, false)
		info.Stored = info.StoreErr == nil
		if verdict.result.Tombstone {
			info.Replayed = false
			return verdict.result, info, ErrNotReplayable
		}
		return verdict.result, info, nil
	case didNotHappen:
		ex.reconciled = true
		return g.runAndStore(detached, run, stop, ex, fn)
	}
	stop()
	info.StoreErr = g.markUnknown(detached, ex, verdict.reason, g.config.UnknownRetry)
	info.Stored = info.StoreErr == nil
	return Result{}, info, &UnknownError{verdict.reason, g.config.UnknownRetry, ex.Attempt}
}

// run executes fn while renewing the lease of ex, and stores the outcome.
func (g *Guard) run(ctx context.Context, ex *Execution, claimed clock.Instant, fn Func) (Result, Info, error) {
	detached := context.WithoutCancel(ctx)
	run, stop := g.startRenewal(detached, ex, claimed)
	return g.runAndStore(detached, run, stop, ex, fn)
}

// runAndStore calls fn, stops lease renewal, and stores the outcome. It passes
// the run context to fn and uses the detached context for store calls.
func (g *Guard) runAndStore(detached, run context.Context, stop func(), ex *Execution, fn Func) (Result, Info, error) {
	info := Info{Outcome: Created, Attempt: ex.Attempt, Ran: true, Degraded: ex.Degraded}
	if ex.Takeover {
		info.Outcome = Takeover
	}
	begun := g.config.Clock.Now()
	returned := false
	// Use a flag instead of recover, to keep a panic's stack trace and detect runtime.Goexit.
	defer func() {
		elapsed := g.config.Clock.Now().Lower(begun)
		stop()
		if !returned {
			err := g.markUnknown(detached, ex, errPanicked.Error(), g.pauseAfterFailure())
			g.config.Trace.ran(detached, ex, elapsed, err == nil, errPanicked)
		}
	}()
	result, err := fn(run, ex)
	returned = true
	if cause := context.Cause(run); errors.Is(err, context.Canceled) && cause != nil && !errors.Is(err, cause) {
		err = fmt.Errorf("%w: %w", err, cause) // drivers report only that the context was canceled
	}
	elapsed := g.config.Clock.Now().Lower(begun)
	stop()
	switch {
	case err == nil:
		info.StoreErr = g.complete(detached, ex, result, true)
	case err == guardaccess.ErrReject:
		info.StoreErr = g.complete(detached, ex, result, false)
		err = nil
	case hadNoEffect(err):
		info.StoreErr = g.abandon(detached, ex, g.defaultRetry())
	default:
		info.StoreErr = g.markUnknown(detached, ex, "the run failed: "+err.Error(), g.pauseAfterFailure())
	}
	info.Stored = info.StoreErr == nil
	g.config.Trace.ran(detached, ex, elapsed, info.Stored, err)
	return result, info, maskNoEffect(err)
}

// complete stores r as the result of ex, which marks its record SUCCESS. succeeded says that ex
// itself took effect. Only then may r resolve a record that a retry has made UNKNOWN.
func (g *Guard) complete(ctx context.Context, ex *Execution, r Result, succeeded bool) error {
	request := ex.Completion(r)
	resolver, ok := g.store.(Resolver)
	mayResolve := ok && succeeded && !g.windowed // a windowed record may be a deliberate repeat's by now
	return g.calls.Do(ctx, ex.Key.Operation, "complete", g.defaultRetry(), func(ctx context.Context) error {
		_, err := g.store.Complete(ctx, request)
		if mayResolve && errors.Is(err, ErrLeaseLost) {
			return g.resolveLate(ctx, resolver, request)
		}
		return err
	})
}

// resolveLate stores r in a record that has another owner, if that is UNKNOWN and has the same fingerprint.
func (g *Guard) resolveLate(ctx context.Context, resolver Resolver, r CompleteRequest) error {
	record, err := g.store.Get(ctx, r.Key)
	if err != nil {
		return err
	}
	if record.State != StateUnknown || record.Fingerprint != r.Fingerprint {
		return ErrLeaseLost
	}
	err = resolver.Resolve(ctx, Resolution{Key: r.Key, Attempt: record.Attempt, Happened: true, Response: r.Response, Retention: r.Retention})
	if errors.Is(err, ErrNotUnknown) {
		return ErrLeaseLost
	}
	return err
}

// abandon tells the store that ex had no effect, so that a retry can claim its key at once.
func (g *Guard) abandon(ctx context.Context, ex *Execution, p storecall.Policy) error {
	return g.calls.Do(ctx, ex.Key.Operation, "abandon", p, func(ctx context.Context) error {
		return g.store.Abandon(ctx, AbandonRequest{ex.record, ex.owner, ex.reconciled})
	})
}

// pauseAfterFailure returns the delay before a failed execution's takeover: zero with a Reconciler.
func (g *Guard) pauseAfterFailure() time.Duration {
	if g.config.Reconciler != nil {
		return 0
	}
	return g.config.UnknownRetry
}

// markUnknown marks the record UNKNOWN and allows a takeover after pause. It recreates a record
// that the store has lost, because the next attempt would otherwise execute without reconciling.
func (g *Guard) markUnknown(ctx context.Context, ex *Execution, reason string, pause time.Duration) error {
	err := g.storeUnknown(ctx, ex, reason, pause)
	if !errors.Is(err, ErrLeaseLost) || ex.Degraded {
		return err
	}
	claim, failure := g.claimRecord(ctx, Request{Key: ex.record, Fingerprint: ex.fingerprint}, ex.owner)
	if failure != nil || !claim.grantsOwnership() {
		return err // the record could not be reclaimed
	}
	return g.storeUnknown(ctx, ex, reason, pause)
}

// storeUnknown marks the record of ex UNKNOWN, and allows a takeover after pause. It fails if the record is gone.
func (g *Guard) storeUnknown(ctx context.Context, ex *Execution, reason string, pause time.Duration) error {
	return g.calls.Do(ctx, ex.Key.Operation, "unknown", g.defaultRetry(), func(ctx context.Context) error {
		return g.store.MarkUnknown(ctx, UnknownRequest{
			Key: ex.record, Owner: ex.owner, Reason: sanitizeText(reason),
			Pause: pause, Retention: g.config.Retention,
		})
	})
}
