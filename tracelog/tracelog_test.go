package tracelog_test

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/idempotency/memstore"
	"github.com/quorumlock/quorumlock/internal/harness/bubble"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlocktest"
	"github.com/quorumlock/quorumlock/tracelog"
)

type request struct{}

// byRequest is a handler that adds the request ID from the context, as an
// application's handler would.
type byRequest struct{ slog.Handler }

func (h byRequest) Handle(ctx context.Context, r slog.Record) error {
	if id, ok := ctx.Value(request{}).(string); ok {
		r.AddAttrs(slog.String("request", id))
	}
	return h.Handler.Handle(ctx, r)
}

func logger(out *strings.Builder, at slog.Level) *slog.Logger {
	return slog.New(byRequest{slog.NewTextHandler(out, &slog.HandlerOptions{Level: at, ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
		if a.Key == slog.TimeKey {
			return slog.Attr{}
		}
		return a
	}})})
}

func TestQuarantineIsWarningIfNoQuorumIsLeft(t *testing.T) {
	for _, test := range []struct{ nodes, restarted, warnings int }{{1, 1, 1}, {3, 1, 0}, {3, 2, 1}} {
		bubble.Test(t, func(t *testing.T) {
			var out strings.Builder
			nodes := redlocktest.NewNodes(test.nodes)
			locker := nodes.Locker(t, redlock.Config{Trace: tracelog.Lock(logger(&out, slog.LevelInfo))})
			for _, n := range nodes[:test.restarted] {
				time.Sleep(time.Second)
				n.Wipe()
			}
			time.Sleep(2 * time.Second)
			locker.Close(t.Context())
			log := out.String()
			if strings.Count(log, "msg=quarantine") != test.restarted ||
				strings.Count(log, "level=WARN msg=quarantine") != test.warnings || strings.Count(log, "quorum=false") != test.warnings {
				t.Errorf("%+v:\n%s", test, log)
			}
		})
	}
}

func TestUnknownOutcomeWarnsOfMissingReconciler(t *testing.T) {
	cannotTell := func(context.Context, idempotency.Record) (idempotency.Verdict, error) {
		return idempotency.CannotTell("the provider is down"), nil
	}
	for want, reconciler := range map[int]idempotency.Reconciler{2: nil, 0: cannotTell} {
		bubble.Test(t, func(t *testing.T) {
			var out strings.Builder
			guard, err := idempotency.New(memstore.New(nil), idempotency.Config{Reconciler: reconciler, Trace: tracelog.Idempotency(logger(&out, slog.LevelWarn))})
			if err != nil {
				t.Fatal(err)
			}
			r := idempotency.Request{Key: idempotency.Key{Operation: "orders", Principal: "u1001", Value: "k"}, Fingerprint: "v1"}
			for range 3 { // a failure, a retry within UnknownRetry, and one after it
				guard.Do(t.Context(), r, func(context.Context, *idempotency.Execution) (idempotency.Result, error) {
					return idempotency.Result{}, errors.New("failed")
				})
				time.Sleep(20 * time.Second)
			}
			if got := strings.Count(out.String(), "no Reconciler"); got != want {
				t.Errorf("got %d warnings of a missing Reconciler, want %d:\n%s", got, want, &out)
			}
		})
	}
}

// warningsOfCanceledRun returns the warnings of a run that ends when its caller cancels it
// after patience, or else at an ExecTimeout of a minute.
func warningsOfCanceledRun(t *testing.T, patience time.Duration) string {
	var out strings.Builder
	bubble.Test(t, func(t *testing.T) {
		cfg := idempotency.Config{ExecTimeout: time.Minute, Trace: tracelog.Idempotency(logger(&out, slog.LevelWarn))}
		guard, err := idempotency.New(memstore.New(nil), cfg)
		if err != nil {
			t.Fatal(err)
		}
		caller, cancel := context.WithCancel(t.Context())
		defer time.AfterFunc(patience, cancel).Stop()
		r := idempotency.Request{Key: idempotency.Key{Operation: "orders", Principal: "u1001", Value: "k"}, Fingerprint: "v1"}
		_, _, err = guard.Do(caller, r, func(ctx context.Context, _ *idempotency.Execution) (idempotency.Result, error) {
			select {
			case <-ctx.Done():
				return idempotency.Result{}, ctx.Err()
			case <-caller.Done():
				return idempotency.Result{}, caller.Err()
			}
		})
		if !errors.Is(err, context.Canceled) {
			t.Errorf("got %v, want a cancellation", err)
		}
	})
	return out.String()
}

func TestExecTimeoutIsWarning(t *testing.T) {
	if log := warningsOfCanceledRun(t, time.Hour); !strings.Contains(log, "level=WARN msg=run") {
		t.Errorf("got %q, want a warning about the run", log)
	}
}

func TestCallersCancellationIsNoWarning(t *testing.T) {
	if log := warningsOfCanceledRun(t, time.Second); log != "" {
		t.Errorf("got %q, want no warning", log)
	}
}

func TestEventLevelsAndAttributes(t *testing.T) {
	ctx := context.WithValue(t.Context(), request{}, "r1")
	var out strings.Builder
	lock, records := tracelog.Lock(logger(&out, slog.LevelDebug)), tracelog.Idempotency(logger(&out, slog.LevelDebug))
	for _, c := range []struct {
		tell func()
		want string
	}{
		{func() {
			lock.Acquired(redlock.AcquireEvent{Key: "stock:42", Token: "ab12", Attempts: 2, Elapsed: time.Second, Fence: 7, Context: ctx})
		}, "level=DEBUG msg=acquire key=stock:42 token=ab12 fence=7 attempts=2 took=1s request=r1"},
		{func() { lock.Acquired(redlock.AcquireEvent{Key: "a\nb", Err: redlock.ErrHeld, Context: ctx}) }, `level=DEBUG msg=acquire key="a\nb"`},
		{func() {
			lock.Acquired(redlock.AcquireEvent{Err: errors.Join(redlock.ErrTooManyReaders, redlock.ErrHeld), Context: ctx})
		}, "level=WARN msg=acquire"},
		{func() { lock.Acquired(redlock.AcquireEvent{Err: redlock.ErrNoQuorum, Context: ctx}) }, "level=WARN msg=acquire"},
		{func() { lock.Extended(redlock.ExtendEvent{Renewal: true, Err: redlock.ErrTooSlow, Context: ctx}) }, "level=WARN msg=extend"},
		{func() { lock.Lost(redlock.LostEvent{Err: redlock.ErrLost, Context: ctx}) }, "level=WARN msg=lost"},
		{func() { lock.Released(redlock.ReleaseEvent{Context: ctx}) }, "level=DEBUG msg=release"},
		{func() { lock.Released(redlock.ReleaseEvent{Err: redlock.ErrLost, Context: ctx}) }, "level=WARN msg=release"},
		{func() { lock.Node(redlock.NodeEvent{Node: "a:1", Up: true}) }, "level=INFO msg=node node=a:1 up=true\n"},
		{func() { lock.Node(redlock.NodeEvent{Node: "a:1", Up: true, Err: errors.New("moved")}) }, "level=WARN msg=node node=a:1 up=true err=moved\n"},
		{func() { lock.Node(redlock.NodeEvent{Node: "a:1", Err: errors.New("EOF")}) }, "level=WARN msg=node node=a:1 up=false err=EOF\n"},
		{func() {
			lock.Quarantined(redlock.QuarantineEvent{Node: "a:1", Cause: "data_loss", Why: "lost its data 1ms ago", For: 32 * time.Second})
		}, `level=WARN msg=quarantine node=a:1 cause=data_loss why="lost its data 1ms ago" left=32s` + "\n"},
		{func() { lock.Quarantined(redlock.QuarantineEvent{Cause: "clock_jump"}) }, "level=WARN msg=quarantine"},
		{func() { lock.Quarantined(redlock.QuarantineEvent{Cause: "unknown"}) }, "level=WARN msg=quarantine"},
		{func() { lock.Quarantined(redlock.QuarantineEvent{Cause: "restart"}) }, "level=INFO msg=quarantine"},
		{func() { lock.Quarantined(redlock.QuarantineEvent{Cause: "failover"}) }, "level=INFO msg=quarantine"},
		{func() { lock.Quarantined(redlock.QuarantineEvent{Cause: "new_marker"}) }, "level=INFO msg=quarantine"},
		{func() { lock.Quarantined(redlock.QuarantineEvent{Cause: "new_voter"}) }, "level=INFO msg=quarantine"},
		{func() { records.Claimed(idempotency.ClaimEvent{Operation: "orders", Key: "cd34", Context: ctx}) }, "level=DEBUG msg=claim operation=orders key=cd34 outcome=CREATED age=0s request=r1"},
		{func() { records.Claimed(idempotency.ClaimEvent{Outcome: idempotency.Takeover, Context: ctx}) }, "level=WARN msg=claim"},
		{func() { records.Claimed(idempotency.ClaimEvent{Outcome: idempotency.Mismatch, Context: ctx}) }, "level=INFO msg=claim"},
		{func() { records.Claimed(idempotency.ClaimEvent{Err: idempotency.ErrStoreUnavailable, Context: ctx}) }, "level=WARN msg=claim"},
		{func() { records.Ran(idempotency.RunEvent{Stored: true, Context: ctx}) }, `level=DEBUG msg=run operation="" key="" attempt=0 stored=true took=0s`},
		{func() { records.Ran(idempotency.RunEvent{Err: errors.New("failed"), Stored: true, Context: ctx}) }, `level=WARN msg=run operation="" key="" attempt=0 took=0s`},
		{func() { records.Ran(idempotency.RunEvent{Err: errors.New("failed"), Context: ctx}) }, `level=WARN msg=run operation="" key="" attempt=0 stored=false took=0s`},
		{func() {
			records.Ran(idempotency.RunEvent{Err: errors.New("answered 429"), NoEffect: true, Stored: true, Context: ctx})
		}, "level=INFO msg=run"},
		{func() { records.Ran(idempotency.RunEvent{Context: ctx}) }, "level=WARN msg=run"},
		{func() { records.Reconciled(idempotency.ReconcileEvent{Verdict: "happened", Context: ctx}) }, "level=INFO msg=reconcile"},
		{func() { records.Lost(idempotency.LostEvent{Err: idempotency.ErrLeaseLost, Context: ctx}) }, "level=WARN msg=lost"},
		{func() { records.Called(idempotency.CallEvent{Err: idempotency.ErrLeaseLost, Context: ctx}) }, "level=DEBUG msg=store"},
		{func() { records.Called(idempotency.CallEvent{Step: "expire", Context: ctx}) }, "level=DEBUG msg=store"},
		{func() { records.Called(idempotency.CallEvent{Step: "expire", Err: errors.New("EOF"), Context: ctx}) }, "level=WARN msg=store"},
	} {
		out.Reset()
		c.tell()
		if !strings.HasPrefix(out.String(), c.want) || strings.Count(out.String(), "\n") != 1 {
			t.Errorf("%s\nwant %s", out.String(), c.want)
		}
	}
}
