package telemetry_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	exporter "go.opentelemetry.io/otel/exporters/prometheus"
	"go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/quorumlock/quorumlock/fence"
	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/telemetry"
)

// A fixture is a Telemetry connected to a Prometheus registry and a span
// recorder.
type fixture struct {
	*telemetry.Telemetry
	spans    *tracetest.SpanRecorder
	tracer   *trace.TracerProvider
	meter    *metric.MeterProvider
	registry *prometheus.Registry
}

func newFixture(t testing.TB, c telemetry.Config) *fixture {
	t.Helper()
	w := &fixture{registry: prometheus.NewRegistry(), spans: tracetest.NewSpanRecorder()}
	reader, err := exporter.New(exporter.WithRegisterer(w.registry), exporter.WithoutScopeInfo(), exporter.WithoutTargetInfo())
	if err != nil {
		t.Fatal(err)
	}
	w.meter = metric.NewMeterProvider(metric.WithReader(reader))
	w.tracer = trace.NewTracerProvider(trace.WithSpanProcessor(w.spans))
	c.Meter, c.Tracer = w.meter, w.tracer
	if w.Telemetry, err = telemetry.New(c); err != nil {
		t.Fatal(err)
	}
	return w
}

// scrape returns the metrics in the Prometheus text format.
func (w *fixture) scrape() string {
	out := httptest.NewRecorder()
	promhttp.HandlerFor(w.registry, promhttp.HandlerOpts{}).ServeHTTP(out, httptest.NewRequest("GET", "/metrics", nil))
	return out.Body.String()
}

// series returns the non-comment lines of a scrape.
func (w *fixture) series() (all []string) {
	for line := range strings.Lines(w.scrape()) {
		if !strings.HasPrefix(line, "#") {
			all = append(all, strings.TrimSpace(line))
		}
	}
	return all
}

var shop = telemetry.Config{Resources: []string{"stock", "submit", "cache"}, Operations: []string{"orders", "refunds", "mails"}}

// emitAll calls each hook with every kind of event.
func (w *fixture) emitAll(ctx context.Context, key string) {
	lock, records := w.Lock(), w.Idempotency()
	for _, err := range []error{
		nil, redlock.ErrHeld, redlock.ErrNoQuorum, redlock.ErrTooSlow, redlock.ErrClosed, context.Canceled, context.DeadlineExceeded, errors.New(key),
	} {
		lock.Acquired(redlock.AcquireEvent{Key: key, Attempts: 1, Elapsed: time.Millisecond, Err: err, Fence: 7, Context: ctx})
		lock.Extended(redlock.ExtendEvent{Key: key, Renewal: true, Err: err, Context: ctx})
	}
	lock.Lost(redlock.LostEvent{Key: key, Held: time.Second, Err: redlock.ErrLost, Context: ctx})
	for _, err := range []error{nil, redlock.ErrLost, redlock.ErrNoQuorum} {
		lock.Released(redlock.ReleaseEvent{Key: key, Held: time.Second, Remaining: time.Second, Err: err, Context: ctx})
	}
	for _, err := range []error{nil, fence.ErrStale, fence.ErrCondition, fence.ErrNoRow, errors.New(key)} {
		w.Fence(ctx, key, err)
	}
	lock.Node(redlock.NodeEvent{Node: "10.0.0.1:6379", Up: true})
	lock.Quarantined(redlock.QuarantineEvent{Node: "10.0.0.1:6379", Cause: redlock.QuarantineCause(key), Why: key})
	w.Audited(ctx, &redlock.Report{Nodes: []redlock.NodeReport{{Node: "10.0.0.1:6379", Votes: true}, {Node: "10.0.0.2:6379"}}})

	for o := idempotency.Created; o <= idempotency.Undecided; o++ {
		records.Claimed(idempotency.ClaimEvent{Operation: key, Key: key, Outcome: o, Age: time.Minute, Context: ctx})
	}
	for _, err := range []error{idempotency.ErrStoreUnavailable, context.Canceled, context.DeadlineExceeded, errors.New(key)} {
		records.Claimed(idempotency.ClaimEvent{Operation: key, Key: key, Err: err, Context: ctx})
		records.Ran(idempotency.RunEvent{Operation: key, Key: key, Attempt: 2, Err: err, Stored: true, Context: ctx})
		records.Called(idempotency.CallEvent{Operation: key, Step: "claim", Err: err, Context: ctx})
	}
	records.Ran(idempotency.RunEvent{Operation: key, Key: key, Attempt: 2, Stored: true, Context: ctx})
	records.Ran(idempotency.RunEvent{Operation: key, Key: key, Attempt: 2, Context: ctx})
	for _, step := range []string{"claim", "renew", "complete", "unknown", "abandon", "get", "resolve", "expire"} {
		records.Called(idempotency.CallEvent{Operation: key, Step: step, Context: ctx})
	}
	for _, verdict := range []string{"happened", "did_not_happen", "cannot_tell"} {
		records.Reconciled(idempotency.ReconcileEvent{Operation: key, Key: key, Verdict: verdict, Context: ctx})
	}
	w.Swept(ctx, key, idempotency.SweepReport{Unknown: 3})

	r := httptest.NewRequestWithContext(ctx, "POST", "/"+key, nil)
	r.Pattern = "POST /orders/{id}"
	for d := httpguard.Admitted; d <= httpguard.Abandoned; d++ {
		w.Submitted(r, d, nil)
	}
	w.Submitted(httptest.NewRequestWithContext(ctx, "POST", "/"+key, nil), httpguard.Refused, nil)
}

// The number of series depends on the configured classes, not on the keys.
func TestMetricCardinalityIsBounded(t *testing.T) {
	w := newFixture(t, shop)
	for n := range 100_000 {
		prefix := [...]string{"stock:", "submit:", "cache:", "orders", "refunds", "mails", "user-"}[n%7]
		key := fmt.Sprintf("%sSECRET%d", prefix, n)
		if n < 70 {
			w.emitAll(t.Context(), key)
		}
		w.Lock().Acquired(redlock.AcquireEvent{Key: key, Context: t.Context()})
		w.Fence(t.Context(), key, fence.ErrStale)
		w.Idempotency().Claimed(idempotency.ClaimEvent{Operation: key, Key: key, Context: t.Context()})
		w.Swept(t.Context(), key, idempotency.SweepReport{})
		w.Submitted(&http.Request{Method: "POST", URL: &url.URL{Path: "/" + key}}, httpguard.Refused, nil)
	}
	series := w.series()
	if len(series) > 2000 || len(series) < 500 {
		t.Errorf("got %d series, want 500 to 2,000", len(series))
	}
	t.Logf("%d series", len(series))
	for _, s := range series {
		if strings.Contains(s, "SECRET") {
			t.Fatalf("series contains a key: %s", s)
		}
	}
}

func TestKeyClassIsLongestMatchingPrefix(t *testing.T) {
	w := newFixture(t, telemetry.Config{Resources: []string{"stock", "stock:vip", "cart"}})
	for _, key := range []string{"stock:1", "stock:vip:1", "stock:vip:2", "cart", "car", "user:u1001"} {
		w.Lock().Lost(redlock.LostEvent{Key: key, Context: t.Context()})
	}
	for class, want := range map[string]int{"stock": 1, "stock:vip": 2, "cart": 1, "_OTHER": 2} {
		line := fmt.Sprintf(`quorumlock_lock_losses_total{quorumlock_resource=%q} %d`, class, want)
		if !slices.Contains(w.series(), line) {
			t.Errorf("missing series %s", line)
		}
	}
}

func TestNewRejectsInvalidClass(t *testing.T) {
	for want, c := range map[string]telemetry.Config{
		"Config.Resources: class 2 of 2 is empty":     {Resources: []string{"stock", ""}},
		`Config.Operations: "orders" is listed twice`: {Operations: []string{"orders", "orders"}},
		"Config.Resources: _OTHER":                    {Resources: []string{"_OTHER"}},
	} {
		if _, err := telemetry.New(c); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
}

// A counter that first appears at 1 shows no increase, so alerts would miss the
// first event.
func TestAlertCountersStartAtZero(t *testing.T) {
	series := newFixture(t, shop).series()
	for _, want := range []string{
		`quorumlock_lock_losses_total{quorumlock_resource="stock"} 0`,
		`quorumlock_lock_losses_total{quorumlock_resource="_OTHER"} 0`,
		`quorumlock_fence_checks_total{error_type="stale",quorumlock_resource="stock"} 0`,
		`quorumlock_idempotency_claims_total{quorumlock_idempotency_outcome="takeover",quorumlock_operation="orders"} 0`,
		`quorumlock_idempotency_claims_total{quorumlock_idempotency_outcome="mismatch",quorumlock_operation="orders"} 0`,
		`quorumlock_idempotency_claims_total{error_type="unavailable",quorumlock_operation="orders"} 0`,
	} {
		if !slices.Contains(series, want) {
			t.Errorf("missing series %s", want)
		}
	}
}

func TestMeasurements(t *testing.T) {
	w := newFixture(t, shop)
	w.emitAll(t.Context(), "stock:42")
	w.emitAll(t.Context(), "orders")
	series := w.series()
	for _, want := range []string{
		`quorumlock_lock_acquire_duration_seconds_count{error_type="no_quorum",quorumlock_resource="stock"} 1`,
		`quorumlock_lock_acquire_duration_seconds_count{quorumlock_resource="stock"} 1`,
		`quorumlock_lock_acquire_duration_seconds_bucket{quorumlock_resource="stock",le="0.001"} 1`,
		`quorumlock_lock_hold_duration_seconds_count{error_type="lost",quorumlock_resource="stock"} 2`,
		`quorumlock_lock_hold_duration_seconds_sum{quorumlock_resource="stock"} 1`,
		`quorumlock_lock_release_remaining_seconds_bucket{quorumlock_resource="stock",le="0.5"} 0`,
		`quorumlock_lock_release_remaining_seconds_bucket{quorumlock_resource="stock",le="1"} 1`,
		`quorumlock_lock_rounds_total{quorumlock_resource="stock"} 8`,
		`quorumlock_lock_losses_total{quorumlock_resource="stock"} 2`,
		`quorumlock_lock_renewals_total{error_type="too_slow"} 2`,
		`quorumlock_lock_node_voting{server_address="10.0.0.1:6379"} 1`,
		`quorumlock_lock_node_voting{server_address="10.0.0.2:6379"} 0`,
		`quorumlock_fence_checks_total{error_type="stale",quorumlock_resource="stock"} 1`,
		`quorumlock_fence_checks_total{quorumlock_resource="stock"} 1`,
		`quorumlock_idempotency_claims_total{quorumlock_idempotency_outcome="replay",quorumlock_operation="orders"} 1`,
		`quorumlock_idempotency_claims_total{error_type="unavailable",quorumlock_operation="orders"} 1`,
		`quorumlock_idempotency_age_seconds_sum{quorumlock_idempotency_outcome="in_progress",quorumlock_operation="orders"} 60`,
		`quorumlock_idempotency_run_duration_seconds_count{error_type="unstored",quorumlock_operation="orders"} 1`,
		`quorumlock_idempotency_reconciliations_total{quorumlock_idempotency_verdict="cannot_tell",quorumlock_operation="orders"} 1`,
		`quorumlock_idempotency_store_duration_seconds_count{quorumlock_idempotency_step="resolve"} 2`,
		`quorumlock_idempotency_unknown{quorumlock_operation="orders"} 3`,
		`quorumlock_submit_decisions_total{http_route="/orders/{id}",quorumlock_submit_decision="refused"} 2`,
		`quorumlock_submit_decisions_total{http_route="_OTHER",quorumlock_submit_decision="refused"} 2`,
	} {
		if !slices.Contains(series, want) {
			name, _, _ := strings.Cut(want, "{")
			t.Errorf("%s\nis not among\n%s", want, strings.Join(slices.DeleteFunc(slices.Clone(series), func(s string) bool { return !strings.HasPrefix(s, name+"{") }), "\n"))
		}
	}
}

// A call that times out during an outage is attributed to the outage, not to
// the deadline.
func TestTimeoutIsLabeledWithUnderlyingCause(t *testing.T) {
	w := newFixture(t, shop)
	w.Lock().Acquired(redlock.AcquireEvent{Key: "stock:1", Err: errors.Join(context.DeadlineExceeded, redlock.ErrNoQuorum), Context: t.Context()})
	w.Idempotency().Claimed(idempotency.ClaimEvent{Operation: "orders", Err: errors.Join(context.DeadlineExceeded, idempotency.ErrStoreUnavailable), Context: t.Context()})
	for _, want := range []string{
		`quorumlock_lock_acquire_duration_seconds_count{error_type="no_quorum",quorumlock_resource="stock"} 1`,
		`quorumlock_idempotency_claims_total{error_type="unavailable",quorumlock_operation="orders"} 1`,
	} {
		if !slices.Contains(w.series(), want) {
			t.Errorf("missing series %s", want)
		}
	}
}

// The active count drops exactly once per lease, whether it is released, lost
// or both.
func TestActiveCountsHeldLeases(t *testing.T) {
	w := newFixture(t, shop)
	lock := w.Lock()
	active := func(want int) {
		t.Helper()
		if line := fmt.Sprintf(`quorumlock_lock_active{quorumlock_resource="stock"} %d`, want); !slices.Contains(w.series(), line) {
			t.Errorf("missing series %s", line)
		}
	}
	for range 3 {
		lock.Acquired(redlock.AcquireEvent{Key: "stock:1", Context: t.Context()})
	}
	lock.Acquired(redlock.AcquireEvent{Key: "stock:1", Err: redlock.ErrHeld, Context: t.Context()})
	active(3)
	lock.Released(redlock.ReleaseEvent{Key: "stock:1", Remaining: time.Second, Context: t.Context()})
	active(2)
	lock.Lost(redlock.LostEvent{Key: "stock:1", Err: redlock.ErrLost, Context: t.Context()})
	active(1)
	lock.Released(redlock.ReleaseEvent{Key: "stock:1", Err: redlock.ErrLost, Context: t.Context()}) // release the lost lease
	active(1)
}

func TestInstancesShareMetrics(t *testing.T) {
	w := newFixture(t, shop)
	again := shop
	again.Meter, again.Tracer = w.meter, w.tracer
	other, err := telemetry.New(again)
	if err != nil {
		t.Fatal(err)
	}
	for _, l := range []*redlock.Trace{w.Lock(), other.Lock()} {
		l.Acquired(redlock.AcquireEvent{Key: "stock:1", Attempts: 2, Context: t.Context()})
	}
	for _, want := range []string{
		`quorumlock_lock_rounds_total{quorumlock_resource="stock"} 4`,
		`quorumlock_lock_active{quorumlock_resource="stock"} 2`,
		`quorumlock_lock_acquire_duration_seconds_count{quorumlock_resource="stock"} 2`,
	} {
		if !slices.Contains(w.series(), want) {
			t.Errorf("missing series %s", want)
		}
	}
}

func submission(ctx context.Context) *http.Request {
	return httptest.NewRequestWithContext(ctx, "POST", "/orders", nil)
}
