package httpguard

import (
	"context"
	"fmt"
	"net/http"

	"github.com/quorumlock/quorumlock/httpguard/internal/recorder"
	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/internal/guardcall"
)

// runWithLease serves a request for a guard without transactions. It runs next under a lease on c's key, and stores
// the response if its Effect is Final. If the guard does not run next, it replays a response or sends a problem.
func (i *idempotent) runWithLease(w http.ResponseWriter, r *http.Request, c guardCall, next http.Handler) {
	c.RunDegraded = i.RunDegraded
	rec := recorder.New(w, i.MaxResponse)
	result, info, err := i.guard.DoWith(r.Context(), c.Request, c.Options, func(ctx context.Context, ex *idempotency.Execution) (idempotency.Result, error) {
		if ex.Degraded {
			rec.Writer().Header().Set(degradedHeader, "true")
		}
		run := runHandler(ctx, ex, rec, r, next)
		switch {
		case rec.State().Status == 0 && ctx.Err() != nil:
			// The implicit 200 of net/http would wrongly report success.
			i.outcomeUnknownProblem(c, "", 0).write(rec.Writer(), r, i.DocsURL)
			rec.DiscardWrites()
			return idempotency.Result{}, failureOf(ctx, run.effect, statusError(rec.State().Status))
		case rec.State().Silent && recorder.IsEchoOrGin(w):
			return idempotency.Result{}, failureOf(ctx, run.effect, errRouterSilence)
		}
		rec.FinalStatus()
		effect := i.decideEffect(c, run, rec.State().Status)
		if effect != Final {
			return idempotency.Result{}, failureOf(ctx, effect, statusError(rec.State().Status))
		}
		if rec.State().Status >= http.StatusBadRequest && run.effect != Final { // may only report the loss of the lease
			return i.encodeResponse(rec), guardcall.ErrReject
		}
		return i.encodeResponse(rec), nil
	})
	notStored := err == nil && info.StoreErr != nil
	switch {
	case !info.Ran:
		i.answerWithoutRunning(w, r, c, result, err)
	case notStored && i.StrictPersist && !rec.State().Sent:
		c.notStoredProblem().write(w, r, i.DocsURL)
	default:
		rec.Finish()
	}
}

// failureOf wraps err, the reason why no response is stored, for Guard.Do. If effect is NoEffect,
// the result makes the guard free the key. Otherwise the guard records the outcome as unknown.
func failureOf(ctx context.Context, effect Effect, err error) error {
	if effect == NoEffect {
		return idempotency.NoEffect(err)
	}
	if cause := context.Cause(ctx); cause != nil {
		return fmt.Errorf("%v: %w", err, cause)
	}
	return err
}

// A statusError reports to the guard that the handler's HTTP status rules out storing the response.
type statusError int

// Error names the handler's HTTP status, such as a 5xx, that kept its response from being stored.
func (e statusError) Error() string { return fmt.Sprintf("httpguard: response status %d", int(e)) }
