package idempotency

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/quorumlock/quorumlock/internal/guardcall"
	"github.com/quorumlock/quorumlock/internal/storecall"
)

// Start starts renewing the lease. After a takeover, it reconciles the earlier attempts.
func (l *lease) Start(ctx context.Context, claim Claim) (context.Context, *Ending) {
	l.running, l.stopRenewal = l.startRenewal(ctx)
	if claim.Outcome == Takeover {
		return l.running, l.takeOver(ctx, claim.Record)
	}
	return l.running, nil
}

// takeOver reconciles the earlier attempts, and returns nil if they certainly had no effect.
// Otherwise it stores the verdict, which ends the call.
func (l *lease) takeOver(ctx context.Context, before Record) *Ending {
	l.ex.Takeover = true
	l.ex.fingerprint = before.Fingerprint // may be one of the request's Alternates
	answered := false
	defer func() {
		if !answered {
			l.stopRenewal()
			l.markUnknown(ctx, "the Reconciler panicked", l.Config.UnknownRetry)
		}
	}()
	verdict := l.reconcile(l.running, before)
	answered = true
	if verdict.kind == didNotHappen && l.running.Err() != nil {
		verdict = CannotTell(context.Cause(l.running).Error())
	}
	if verdict.kind == didNotHappen {
		l.ex.reconciled = true
		return nil
	}
	l.stopRenewal()
	if verdict.kind == cannotTell {
		storeErr := l.markUnknown(ctx, verdict.reason, l.Config.UnknownRetry)
		return &Ending{Err: &UnknownError{verdict.reason, l.Config.UnknownRetry, l.ex.Attempt}, StoreErr: storeErr}
	}
	end := &Ending{Result: verdict.result, StoreErr: l.complete(ctx, verdict.result, false)}
	if verdict.result.Tombstone {
		end.Err = ErrNotReplayable
	}
	return end
}

// Finish stops the renewal, and stores the outcome.
func (l *lease) Finish(ctx context.Context, result Result, err error) Ending {
	if cause := context.Cause(l.running); errors.Is(err, context.Canceled) && cause != nil && !errors.Is(err, cause) {
		err = fmt.Errorf("%w: %w", err, cause) // database drivers report only that the context was canceled
	}
	l.stopRenewal()
	end := Ending{Result: result, Err: err}
	switch {
	case err == nil:
		end.StoreErr = l.complete(ctx, result, true)
	case err == guardcall.ErrReject:
		end.StoreErr = l.complete(ctx, result, false)
		end.Err = nil
	case err == errPanicked:
		end.StoreErr = l.markUnknown(ctx, err.Error(), l.pauseAfterFailure())
	case hadNoEffect(err):
		end.StoreErr = l.abandon(ctx, l.ex, l.Config.defaultRetry())
	default:
		end.StoreErr = l.markUnknown(ctx, "the run failed: "+err.Error(), l.pauseAfterFailure())
	}
	return end
}

// Close stops the renewal, in case the Is or Unwrap method of the operation's error has panicked.
func (l *lease) Close() { l.stopRenewal() }

// complete stores r as the result, which marks the record SUCCESS. succeeded says that this
// execution took effect. Only then may r resolve a record that a retry has made UNKNOWN.
func (l *lease) complete(ctx context.Context, r Result, succeeded bool) error {
	request := l.ex.Completion(r)
	resolver, ok := l.store.(Resolver)
	mayResolve := ok && succeeded && l.Window == 0 // a windowed record may be a deliberate repeat's by now
	return l.Calls.Do(ctx, l.ex.Key.Operation, "complete", l.Config.defaultRetry(), func(ctx context.Context) error {
		_, err := l.store.Complete(ctx, request)
		if mayResolve && errors.Is(err, ErrLeaseLost) {
			return l.resolveLate(ctx, resolver, request)
		}
		return err
	})
}

// resolveLate stores r in a record that has another owner, if that is UNKNOWN and is still the
// record that the execution claimed. A degraded execution claimed none, so the fingerprint must do.
func (l *lease) resolveLate(ctx context.Context, resolver Resolver, r CompleteRequest) error {
	record, err := l.store.Get(ctx, r.Key)
	if err != nil {
		return err
	}
	recreated := !r.StartedAt.IsZero() && !record.StartedAt.Equal(r.StartedAt)
	if record.State != StateUnknown || record.Fingerprint != r.Fingerprint || recreated {
		return ErrLeaseLost
	}
	err = resolver.Resolve(ctx, Resolution{Key: r.Key, Attempt: record.Attempt, Happened: true, Response: r.Response, Retention: r.Retention})
	if errors.Is(err, ErrNotUnknown) {
		return ErrLeaseLost
	}
	return err
}

// abandon tells the store that ex had no effect, so that a retry can claim its key at once.
func (l *lease) abandon(ctx context.Context, ex *Execution, p storecall.Policy) error {
	return l.Calls.Do(ctx, ex.Key.Operation, "abandon", p, func(ctx context.Context) error {
		return l.store.Abandon(ctx, AbandonRequest{ex.record, ex.owner, ex.reconciled})
	})
}

// pauseAfterFailure returns the delay before a failed execution's takeover: zero with a Reconciler.
func (l *lease) pauseAfterFailure() time.Duration {
	if l.Config.Reconciler != nil {
		return 0
	}
	return l.Config.UnknownRetry
}

// markUnknown marks the record UNKNOWN and allows a takeover after pause. It recreates a record
// that the store has lost, because the next attempt would otherwise execute without reconciling.
func (l *lease) markUnknown(ctx context.Context, reason string, pause time.Duration) error {
	err := l.storeUnknown(ctx, reason, pause)
	if !errors.Is(err, ErrLeaseLost) || l.ex.Degraded {
		return err
	}
	claim, failure := l.claimRecord(ctx, l.claimRequest(Request{Key: l.ex.record, Fingerprint: l.ex.fingerprint}, l.ex.owner))
	if failure != nil || !claim.grantsOwnership() {
		return err // the record could not be reclaimed
	}
	return l.storeUnknown(ctx, reason, pause)
}

// storeUnknown marks the record UNKNOWN, and allows a takeover after pause. It fails if the record is gone.
func (l *lease) storeUnknown(ctx context.Context, reason string, pause time.Duration) error {
	return l.Calls.Do(ctx, l.ex.Key.Operation, "unknown", l.Config.defaultRetry(), func(ctx context.Context) error {
		return l.store.MarkUnknown(ctx, UnknownRequest{
			Key: l.ex.record, Owner: l.ex.owner, Reason: sanitizeText(reason),
			Pause: pause, Retention: l.Config.Retention,
		})
	})
}
