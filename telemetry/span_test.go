package telemetry_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"

	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/telemetry"
)

func text(attributes []attribute.KeyValue) string {
	var all []string
	for _, a := range attributes {
		all = append(all, fmt.Sprintf("%s=%v", a.Key, a.Value.AsInterface()))
	}
	return strings.Join(all, " ")
}

func TestSpansAreChildrenOfRequestSpan(t *testing.T) {
	w := newFixture(t, shop)
	ctx, request := w.tracer.Tracer("").Start(t.Context(), "POST /orders")
	w.Lock().Acquired(redlock.AcquireEvent{Key: "stock:SECRET", Attempts: 2, Elapsed: 3 * time.Second, Fence: 7, Context: ctx})
	w.Lock().Extended(redlock.ExtendEvent{Key: "stock:SECRET", Renewal: true, Context: ctx})
	w.Lock().Released(redlock.ReleaseEvent{Key: "stock:SECRET", Held: time.Second, Remaining: time.Minute, Fence: 7, Context: ctx})
	w.Lock().Acquired(redlock.AcquireEvent{Key: "stock:SECRET", Attempts: 1, Err: redlock.ErrHeld, Context: ctx})
	w.Idempotency().Claimed(idempotency.ClaimEvent{Operation: "orders", Outcome: idempotency.Takeover, Context: ctx})
	w.Idempotency().Reconciled(idempotency.ReconcileEvent{Operation: "orders", Verdict: "happened", Elapsed: time.Second, Context: ctx})
	w.Idempotency().Ran(idempotency.RunEvent{Operation: "orders", Attempt: 2, Context: ctx})
	w.Submitted(submission(ctx), httpguard.Admitted, nil)
	request.End()

	want := []struct {
		name, attributes string
		took             time.Duration
	}{
		{"lock stock", "quorumlock.lock.rounds=2 quorumlock.resource=stock quorumlock.lock.fence=7", 3 * time.Second},
		{"hold stock", "quorumlock.lock.remaining=60 quorumlock.resource=stock quorumlock.lock.fence=7", time.Second},
		{"lock stock", "quorumlock.lock.rounds=1 quorumlock.resource=stock error.type=held", 0},
		{"reconcile orders", "quorumlock.idempotency.verdict=happened", time.Second},
		{"POST /orders", "quorumlock.idempotency.outcome=takeover quorumlock.idempotency.attempt=2 quorumlock.submit.decision=admitted", -1},
	}
	spans := w.spans.Ended()
	if len(spans) != len(want) {
		t.Fatalf("%d spans, want %d", len(spans), len(want))
	}
	for i, s := range spans {
		took := s.EndTime().Sub(s.StartTime())
		if s.Name() != want[i].name || text(s.Attributes()) != want[i].attributes || want[i].took >= 0 && took != want[i].took {
			t.Errorf("%s for %v: %s\nwant %+v", s.Name(), took, text(s.Attributes()), want[i])
		}
		if i < len(spans)-1 && s.Parent().SpanID() != request.SpanContext().SpanID() {
			t.Errorf("%s is not a child of the request span", s.Name())
		}
	}
}

// The description must not be the error's text, which can contain keys.
func TestFailedSpansHaveErrorStatus(t *testing.T) {
	w := newFixture(t, shop)
	ctx, request := w.tracer.Tracer("").Start(t.Context(), "POST /orders")
	w.Lock().Acquired(redlock.AcquireEvent{Key: "stock:1", Context: ctx})
	w.Lock().Acquired(redlock.AcquireEvent{Key: "stock:1", Err: redlock.ErrNoQuorum, Context: ctx})
	w.Lock().Released(redlock.ReleaseEvent{Key: "stock:1", Remaining: time.Second, Context: ctx})
	w.Lock().Lost(redlock.LostEvent{Key: "stock:1", Err: redlock.ErrLost, Context: ctx})
	w.Idempotency().Reconciled(idempotency.ReconcileEvent{Operation: "orders", Verdict: "cannot_tell", Context: ctx})
	w.Idempotency().Reconciled(idempotency.ReconcileEvent{Operation: "orders", Verdict: "cannot_tell", Err: errors.New("SECRET"), Context: ctx})
	request.End()

	want := []string{"", "no_quorum", "", "lost", "", "_OTHER", ""}
	spans := w.spans.Ended()
	if len(spans) != len(want) {
		t.Fatalf("%d spans, want %d", len(spans), len(want))
	}
	for i, s := range spans {
		code := codes.Unset
		if want[i] != "" {
			code = codes.Error
		}
		if got := s.Status(); got.Code != code || got.Description != want[i] {
			t.Errorf("span %d, %s: got status %v %q, want %v %q", i, s.Name(), got.Code, got.Description, code, want[i])
		}
	}
}

// Health checks, renewals and cleanup run outside any request and must not
// create spans.
func TestSpansRequireRecordingParent(t *testing.T) {
	w := newFixture(t, shop)
	w.emitAll(t.Context(), "stock:42")
	over, request := w.tracer.Tracer("").Start(t.Context(), "POST /orders")
	request.End()
	w.emitAll(over, "stock:42")
	if spans := w.spans.Ended(); len(spans) != 1 {
		t.Errorf("got %d spans, want only the request span", len(spans))
	}
}

func TestSpansIncludeKeysOnlyIfEnabled(t *testing.T) {
	for _, wanted := range []bool{false, true} {
		w := newFixture(t, telemetry.Config{Resources: []string{"stock"}, Keys: wanted})
		ctx, request := w.tracer.Tracer("").Start(t.Context(), "request")
		w.emitAll(ctx, "stock:SECRET")
		request.End()
		there := false
		for _, s := range w.spans.Ended() {
			there = there || strings.Contains(s.Name()+text(s.Attributes()), "SECRET")
		}
		if there != wanted {
			t.Errorf("Config.Keys = %v, but spans contain keys = %v", wanted, there)
		}
	}
}
