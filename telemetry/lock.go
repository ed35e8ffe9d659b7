package telemetry

import (
	"context"
	"errors"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/metric"
	"go.opentelemetry.io/otel/trace"

	"github.com/quorumlock/quorumlock/fence"
	"github.com/quorumlock/quorumlock/redlock"
)

const (
	errorType     = attribute.Key("error.type")
	serverAddress = attribute.Key("server.address")
)

// Lock returns hooks for [redlock.Config.Trace] that record lock metrics and
// spans. Use [redlock.Join] to combine them with other hooks.
func (t *Telemetry) Lock() *redlock.Trace {
	return &redlock.Trace{
		Acquired: t.acquired, Extended: t.extended, Lost: t.lost, Released: t.released,
		Node: t.nodeChanged, Quarantined: t.quarantined,
	}
}

func (t *Telemetry) acquired(e redlock.AcquireEvent) {
	class, why := t.resources.of(e.Key), reasonOf(e.Err)
	t.acquire.record(e.Context, e.Elapsed, class, why)
	t.rounds.add(e.Context, e.Attempts, class)
	if e.Err == nil {
		t.active.add(e.Context, 1, class)
	}
	if traced(e.Context) {
		t.lockSpan(e.Context, "lock", e.Key, e.Elapsed, why, e.Fence, attribute.Int("quorumlock.lock.rounds", e.Attempts))
	}
}

func (t *Telemetry) extended(e redlock.ExtendEvent) {
	if e.Renewal {
		t.renewals.add(e.Context, 1, reasonOf(e.Err))
	}
}

func (t *Telemetry) lost(e redlock.LostEvent) {
	t.losses.add(e.Context, 1, t.resources.of(e.Key))
	t.ended(e.Context, e.Key, e.Held, 0, e.Err, e.Fence)
}

func (t *Telemetry) released(e redlock.ReleaseEvent) {
	class := t.resources.of(e.Key)
	t.remaining.record(e.Context, e.Remaining, class, reasonOf(e.Err))
	if e.Remaining == 0 {
		return // the lease was already lost, so the Lost hook records its end
	}
	if errors.Is(e.Err, redlock.ErrLost) {
		t.losses.add(e.Context, 1, class) // the release itself detected the loss
	}
	t.ended(e.Context, e.Key, e.Held, e.Remaining, e.Err, e.Fence)
}

// ended records the end of a lease. It is called once per lease, on release or
// loss.
func (t *Telemetry) ended(ctx context.Context, key string, held, remaining time.Duration, err error, f fence.Token) {
	class, why := t.resources.of(key), reasonOf(err)
	t.active.add(ctx, -1, class)
	t.hold.record(ctx, held, class, why)
	if traced(ctx) {
		t.lockSpan(ctx, "hold", key, held, why, f, attribute.Float64("quorumlock.lock.remaining", remaining.Seconds()))
	}
}

// traced reports whether ctx has a recording span. Spans are created only under
// such a parent, because health checks and renewals would otherwise produce
// thousands of orphan spans.
func traced(ctx context.Context) bool { return trace.SpanFromContext(ctx).IsRecording() }

// span records a span that ends now and has the given duration. Unless why, an
// index into reasons, is 0, the span has an error type and the status Error.
func (t *Telemetry) span(ctx context.Context, name string, took time.Duration, why int, a ...attribute.KeyValue) {
	now := time.Now()
	_, s := t.tracer.Start(ctx, name, trace.WithTimestamp(now.Add(-took)), trace.WithAttributes(a...), trace.WithAttributes(reasons[why]...))
	if why != 0 {
		s.SetStatus(codes.Error, reasons[why][0].Value.AsString()) // the error's text can contain keys
	}
	s.End(trace.WithTimestamp(now))
}

func (t *Telemetry) lockSpan(ctx context.Context, what, key string, took time.Duration, why int, f fence.Token, a ...attribute.KeyValue) {
	class := t.resources.name(t.resources.of(key))
	a = append(a, attribute.String("quorumlock.resource", class))
	if f != 0 {
		a = append(a, attribute.Int64("quorumlock.lock.fence", int64(f)))
	}
	if t.keys {
		a = append(a, attribute.String("quorumlock.lock.key", key))
	}
	t.span(ctx, what+" "+class, took, why, a...)
}

// Fence records the result of a write protected by a fencing token. The key is
// the lock's key, and err is the result of [fence.Row.Update] or another guard
// in package fence. Call it after every such write, including successful ones.
func (t *Telemetry) Fence(ctx context.Context, key string, err error) {
	t.checks.count(ctx, t.resources.of(key), fenceVerdict(err))
}

// Audited records which nodes count toward the quorum, according to a report
// from [redlock.Locker.Audit]. [Watch.Run] calls it automatically.
func (t *Telemetry) Audited(ctx context.Context, r *redlock.Report) {
	for _, n := range r.Nodes {
		votes := int64(0)
		if n.Votes {
			votes = 1
		}
		t.voting.Record(ctx, votes, metric.WithAttributes(serverAddress.String(n.Node)))
	}
}
