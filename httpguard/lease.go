package httpguard

import (
	"cmp"
	"context"
	"fmt"
	"net/http"

	"github.com/quorumlock/quorumlock/httpguard/internal/recorder"
	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/internal/guardcall"
)

// leasePolicy is the policy of a guard with a store. It stores the response if its Effect is Final.
type leasePolicy struct{}

func (leasePolicy) refusesProtocol(http.Header) bool { return false }
func (leasePolicy) runsUnrecorded() bool             { return false }

func (leasePolicy) prepare(x *exchange) (context.Context, func()) {
	x.rec = recorder.New(x.w, x.MaxResponse)
	return x.r.Context(), func() {}
}

func (leasePolicy) judge(ctx context.Context, x *exchange, run *Run) (idempotency.Result, error) {
	state := x.rec.State()
	switch {
	case state.Status == 0 && ctx.Err() != nil:
		// The implicit 200 of net/http would wrongly report success.
		p := x.outcomeUnknownProblem("", 0)
		p.write(x.rec.Writer(), x.r, x.DocsURL)
		x.rec.DiscardWrites()
		return idempotency.Result{}, failureOf(ctx, run.effect, statusError(p.status))
	case state.Silent && recorder.IsEchoOrGin(x.w):
		return idempotency.Result{}, failureOf(ctx, run.effect, errRouterSilence)
	}
	status := cmp.Or(state.Status, http.StatusOK)
	if effect := x.decideEffect(run, status); effect != Final {
		return idempotency.Result{}, failureOf(ctx, effect, statusError(status))
	}
	if status >= http.StatusBadRequest && run.effect != Final { // the lease's loss may have caused this status
		return x.encodeResponse(), guardcall.ErrReject
	}
	return x.encodeResponse(), nil
}

func (leasePolicy) answer(x *exchange, info idempotency.Info, err error) {
	notStored := err == nil && info.StoreErr != nil
	if notStored && x.StrictPersist && !x.rec.State().Sent {
		x.fail(x.notStoredProblem())
		return
	}
	x.rec.Finish()
}

// failureOf wraps err, the reason why no response is stored, for the guard. If effect is NoEffect,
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
