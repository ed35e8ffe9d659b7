package telemetry

import (
	"net/http"
	"strings"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/metric"
	"go.opentelemetry.io/otel/trace"

	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/idempotency"
)

const outcome = attribute.Key("quorumlock.idempotency.outcome")

// outcomes holds the attribute value for each idempotency.Outcome.
var outcomes = [...]string{"created", "in_progress", "replay", "mismatch", "takeover", "unknown"}

// claimResults holds the attribute sets for claims: one per outcome, followed
// by one per error type.
var claimResults = func() (all []attrs) {
	for _, name := range outcomes {
		all = append(all, attrs{outcome.String(name)})
	}
	return append(all, errorTypes("unavailable", "deadline_exceeded", "canceled", other)[1:]...)
}()

var verdicts = named("quorumlock.idempotency.verdict", "happened", "did_not_happen", "cannot_tell")

var steps = named("quorumlock.idempotency.step", "claim", "renew", "complete", "unknown", "abandon", "get", "resolve", "expire", other)

func named(key attribute.Key, names ...string) (all []attrs) {
	for _, name := range names {
		all = append(all, attrs{key.String(name)})
	}
	return all
}

// Idempotency returns hooks for [idempotency.Config.Trace] that record
// idempotency metrics and spans. Use [idempotency.Join] to combine them with
// other hooks. With these hooks, [idempotency.Guard.Sweep] also counts the
// records with an unknown outcome.
func (t *Telemetry) Idempotency() *idempotency.Trace {
	return &idempotency.Trace{Claimed: t.claimed, Ran: t.ran, Reconciled: t.reconciled, Called: t.called, Swept: t.swept}
}

func (t *Telemetry) claimed(e idempotency.ClaimEvent) {
	class := t.operations.of(e.Operation)
	if e.Err != nil || int(e.Outcome) >= len(outcomes) {
		t.claims.count(e.Context, class, indexOf(claimResults, reasonName(e.Err)))
		return
	}
	t.claims.count(e.Context, class, int(e.Outcome))
	switch e.Outcome {
	case idempotency.InProgress, idempotency.Takeover, idempotency.Undecided:
		t.age.record(e.Context, e.Age, class, int(e.Outcome))
	}
	if traced(e.Context) {
		trace.SpanFromContext(e.Context).SetAttributes(claimResults[e.Outcome]...)
	}
}

func reasonName(err error) string {
	if a := reasons[reasonOf(err)]; a != nil {
		return a[0].Value.AsString()
	}
	return other
}

func (t *Telemetry) ran(e idempotency.RunEvent) {
	why := reasonOf(e.Err)
	if !e.Stored {
		why = indexOf(reasons, "unstored")
	}
	t.run.record(e.Context, e.Elapsed, t.operations.of(e.Operation), why)
	if traced(e.Context) {
		trace.SpanFromContext(e.Context).SetAttributes(attribute.Int64("quorumlock.idempotency.attempt", e.Attempt))
	}
}

func (t *Telemetry) reconciled(e idempotency.ReconcileEvent) {
	class, verdict := t.operations.of(e.Operation), indexOf(verdicts, e.Verdict)
	t.reconciliations.count(e.Context, class, verdict)
	if traced(e.Context) {
		t.span(e.Context, "reconcile "+t.operations.name(class), e.Elapsed, reasonOf(e.Err), verdicts[verdict]...)
	}
}

func (t *Telemetry) called(e idempotency.CallEvent) {
	t.store.record(e.Context, e.Elapsed, indexOf(steps, e.Step), reasonOf(e.Err))
}

// Submitted records the decision that [httpguard.SubmitOnce] made for r. Assign
// it to [httpguard.SubmitConfig.Decided].
func (t *Telemetry) Submitted(r *http.Request, d httpguard.Decision, _ error) {
	decision := attribute.String("quorumlock.submit.decision", d.String())
	t.decisions.Add(r.Context(), 1, metric.WithAttributes(attribute.String("http.route", route(r)), decision))
	if traced(r.Context()) {
		trace.SpanFromContext(r.Context()).SetAttributes(decision)
	}
}

// route returns the ServeMux pattern that matched r, without the method and
// host, or _OTHER if there is none. Using the request path would create an
// unbounded number of series.
func route(r *http.Request) string {
	if i := strings.Index(r.Pattern, "/"); i >= 0 {
		return r.Pattern[i:]
	}
	return other
}
