package telemetry_test

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"testing"
	"time"

	"go.opentelemetry.io/otel/attribute"
	api "go.opentelemetry.io/otel/metric"
	"go.opentelemetry.io/otel/sdk/metric"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/node"
	"github.com/quorumlock/quorumlock/telemetry"
)

// grantingNode is a node that grants every request immediately, so that
// benchmarks measure only the library.
type grantingNode string

func (w grantingNode) String() string { return string(w) }
func (w grantingNode) Connect(context.Context, time.Duration) (node.Conn, error) {
	return grantingConn{string(w), time.Now()}, nil
}

type grantingConn struct {
	runID  string
	marked time.Time
}

// markerID is the ID and initial TTL of a grantingConn's marker.
const markerID int64 = 1 << 42

func (w grantingConn) markerTTL() int64 { return markerID - time.Since(w.marked).Milliseconds() }

// SwapMarker reports the marker of five nodes without a quarantine.
func (w grantingConn) SwapMarker(context.Context, string, string, node.Marker) (node.Marker, error) {
	return node.Marker{Value: fmt.Sprintf("1 %d %s - 0 5", markerID, w.runID), TTL: w.markerTTL()}, nil
}

func (w grantingConn) SendAndProbe(ctx context.Context, batch []*node.Op, _ string) (int64, error) {
	return w.markerTTL(), w.Send(ctx, batch)
}

func (w grantingConn) Peer() node.Peer {
	return node.Peer{ID: 1, RunID: w.runID, Uptime: time.Hour}
}
func (w grantingConn) Gather()                           { runtime.Gosched() }
func (w grantingConn) Kill(context.Context, int64) error { return nil }
func (w grantingConn) Close() error                      { return nil }

func (w grantingConn) Send(_ context.Context, batch []*node.Op) error {
	for _, op := range batch {
		op.Reply = node.Reply{Vote: quorum.Granted, Fence: op.Fence}
	}
	return nil
}

func (w grantingConn) Facts(context.Context, string, clock.Clock) (*node.Facts, error) {
	return &node.Facts{}, nil
}

func locker(t testing.TB, trace *redlock.Trace) *redlock.Locker {
	t.Helper()
	var nodes []redlock.Node
	for i := range 5 {
		nodes = append(nodes, grantingNode(fmt.Sprint("node", i)))
	}
	l, err := redlock.New(nodes, redlock.Config{Trace: trace})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close(context.Background()) })
	return l
}

func cycle(t testing.TB, l *redlock.Locker) {
	lease, err := l.TryAcquire(t.Context(), "stock:42")
	if err == nil {
		err = lease.Release(t.Context())
	}
	if err != nil {
		t.Error(err)
	}
}

func measured(t testing.TB) *telemetry.Telemetry {
	t.Helper()
	c := shop
	c.Meter = metric.NewMeterProvider(metric.WithReader(metric.NewManualReader()))
	m, err := telemetry.New(c)
	if err != nil {
		t.Fatal(err)
	}
	return m
}

// BenchmarkCycle measures an acquire and release on five zero-latency nodes,
// with and without telemetry.
func BenchmarkCycle(b *testing.B) {
	for _, c := range []struct {
		name  string
		trace *redlock.Trace
	}{{"without", nil}, {"with", measured(b).Lock()}} {
		l := locker(b, c.trace)
		b.Run(c.name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				cycle(b, l)
			}
		})
	}
}

// BenchmarkHooks measures only the telemetry hooks for an acquire and release.
func BenchmarkHooks(b *testing.B) {
	hooks := measured(b).Lock()
	b.ReportAllocs()
	for b.Loop() {
		hooks.Acquired(redlock.AcquireEvent{Key: "stock:42", Attempts: 1, Elapsed: time.Millisecond, Context: b.Context()})
		hooks.Released(redlock.ReleaseEvent{Key: "stock:42", Held: time.Second, Remaining: time.Second, Context: b.Context()})
	}
}

// sdkAllocations returns the number of allocations that the SDK itself needs to update a
// histogram and a counter with prepared attributes.
func sdkAllocations(t *testing.T) float64 {
	meter := metric.NewMeterProvider(metric.WithReader(metric.NewManualReader())).Meter("test")
	histogram, histogramErr := meter.Float64Histogram("histogram")
	counter, counterErr := meter.Int64Counter("counter")
	if err := errors.Join(histogramErr, counterErr); err != nil {
		t.Fatal(err)
	}
	attributes := api.WithAttributes(attribute.String("name", "value"))
	record, add := []api.RecordOption{attributes}, []api.AddOption{attributes}
	return testing.AllocsPerRun(1000, func() {
		histogram.Record(t.Context(), 1, record...)
		counter.Add(t.Context(), 1, add...)
	})
}

func TestLockHooksDoNotAllocate(t *testing.T) {
	most := 3 * sdkAllocations(t) // the hooks make three updates of each kind
	hooks := measured(t).Lock()
	ctx := t.Context()
	if n := testing.AllocsPerRun(1000, func() {
		hooks.Acquired(redlock.AcquireEvent{Key: "stock:42", Attempts: 1, Elapsed: time.Millisecond, Context: ctx})
		hooks.Released(redlock.ReleaseEvent{Key: "stock:42", Held: time.Second, Remaining: time.Second, Context: ctx})
	}); n > most {
		t.Errorf("got %v allocations per acquire and release, want at most the SDK's %v", n, most)
	}
}
