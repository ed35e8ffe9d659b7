package idempotency_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/internal/harness/bubble"
)

// traceRecorder records trace events as lines of text.
type traceRecorder struct {
	mu    sync.Mutex // guards lines
	lines []string
}

func (d *traceRecorder) write(format string, args ...any) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.lines = append(d.lines, fmt.Sprintf(format, args...))
}

func (d *traceRecorder) trace() *idempotency.Trace {
	return &idempotency.Trace{
		Claimed: func(e idempotency.ClaimEvent) {
			d.write("claimed %s %s %v %v", e.Operation, e.Key, e.Outcome, errors.Is(e.Err, idempotency.ErrStoreUnavailable))
		},
		Ran: func(e idempotency.RunEvent) {
			d.write("ran %s %d takeover %v degraded %v for %v stored %v: %v", e.Key, e.Attempt, e.Takeover, e.Degraded, e.Elapsed, e.Stored, e.Err)
		},
		Reconciled: func(e idempotency.ReconcileEvent) {
			d.write("reconciled %s %d %s %v", e.Key, e.Attempt, e.Verdict, e.Err)
		},
		Lost: func(e idempotency.LostEvent) { d.write("lost %s %d", e.Key, e.Attempt) },
		Called: func(e idempotency.CallEvent) {
			d.write("%s in %d tries: %v", e.Step, e.Tries, e.Err)
		},
	}
}

// Events are reported in order and do not reveal the key.
func TestTraceReportsEventsInOrder(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var d traceRecorder
		s := &faultyStore{Store: memory(), fails: func(call int, _ string) fault {
			if call == 2 { // the completion's first try
				return replyLost
			}
			return fine
		}}
		var questions []idempotency.Record
		g := guard(t, s, idempotency.Config{Trace: d.trace(), Reconciler: stubReconciler(idempotency.CannotTell("two match"), nil, &questions)})
		var c counter
		g.Do(t.Context(), asked, c.answering("o1001", 2*time.Second))
		g.Do(t.Context(), asked, c.answering("", 0))
		failed := asked
		failed.Key.Value = "req-002"
		g.Do(t.Context(), failed, c.failing(errors.New("500")))
		g.Do(t.Context(), failed, c.failing(errors.New("500")))

		one, two := asked.Key.Digest(), failed.Key.Digest()
		want := []string{
			"claim in 1 tries: <nil>",
			"claimed orders " + one + " CREATED false",
			"complete in 2 tries: <nil>",
			"ran " + one + " 1 takeover false degraded false for 2s stored true: <nil>",
			"claim in 1 tries: <nil>",
			"claimed orders " + one + " REPLAY false",
			"claim in 1 tries: <nil>",
			"claimed orders " + two + " CREATED false",
			"unknown in 1 tries: <nil>",
			"ran " + two + " 1 takeover false degraded false for 0s stored true: 500",
			"claim in 1 tries: <nil>",
			"claimed orders " + two + " TAKEOVER false",
			"reconciled " + two + " 2 cannot_tell <nil>",
			"unknown in 1 tries: <nil>",
		}
		if !slices.Equal(d.lines, want) {
			t.Errorf("%s\n\nwant\n\n%s", strings.Join(d.lines, "\n"), strings.Join(want, "\n"))
		}
		if all := strings.Join(d.lines, "\n"); strings.Contains(all, "req-00") || strings.Contains(all, "u1001") {
			t.Errorf("trace reveals the key:\n%s", all)
		}
	})
}

func TestTraceReportsFailures(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var d traceRecorder
		var down atomic.Bool
		s := &faultyStore{Store: memory(), fails: func(int, string) fault {
			if down.Load() {
				return requestLost
			}
			return fine
		}}
		g := guard(t, s, idempotency.Config{Trace: d.trace()})
		attempt(t, g, func(ctx context.Context, _ *idempotency.Execution) (idempotency.Result, error) {
			down.Store(true)
			<-ctx.Done()
			panic("this value must not appear in the trace")
		})
		r := asked
		r.Key.Value, r.RunDegraded = "req-002", true
		var c counter
		g.Do(t.Context(), r, c.answering("", 0))
		for _, want := range []string{
			"lost " + order.Digest() + " 1",
			"ran " + order.Digest() + " 1 takeover false degraded false for 13.5s stored false: the run panicked, or ended its goroutine",
			"claimed orders " + r.Key.Digest() + " CREATED true",
			"ran " + r.Key.Digest() + " 0 takeover false degraded true for 0s stored false: <nil>",
		} {
			if !slices.Contains(d.lines, want) {
				t.Errorf("%q is not in\n%s", want, strings.Join(d.lines, "\n"))
			}
		}
	})
}

// If a hook panics before the execution starts, the claim is abandoned.
func TestHookPanicAbandonsClaim(t *testing.T) {
	fails := func() { panic("hook") }
	for name, trace := range map[string]*idempotency.Trace{
		"Claimed": {Claimed: func(idempotency.ClaimEvent) { fails() }},
		"Called": {Called: func(e idempotency.CallEvent) {
			if e.Step == "claim" {
				fails()
			}
		}},
	} {
		s := memory()
		func() {
			defer func() { recover() }()
			var c counter
			guard(t, s, idempotency.Config{Trace: trace}).Do(t.Context(), asked, c.answering("", 0))
			t.Errorf("%s: no panic, %d runs", name, c.runs())
		}()
		var c counter
		if _, info, err := guard(t, s, idempotency.Config{}).Do(t.Context(), asked, c.answering("", 0)); err != nil || info.Outcome != idempotency.Created {
			t.Errorf("%s: next Do = %v, %v, want CREATED", name, info.Outcome, err)
		}
	}
}

type request struct{}

// Every event carries its request's context values, even after the request is
// canceled.
func TestEventsCarryCallContext(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var d traceRecorder
		note := func(what string, ctx context.Context) { d.write("%s %v", what, ctx.Value(request{})) }
		var questions []idempotency.Record
		var down atomic.Bool
		s := &faultyStore{Store: memory(), fails: func(int, string) fault {
			if down.Load() {
				return requestLost
			}
			return fine
		}}
		g := guard(t, s, idempotency.Config{
			Reconciler: stubReconciler(idempotency.CannotTell("two match"), nil, &questions),
			Trace: &idempotency.Trace{
				Claimed:    func(e idempotency.ClaimEvent) { note("claimed", e.Context) },
				Ran:        func(e idempotency.RunEvent) { note("ran", e.Context) },
				Reconciled: func(e idempotency.ReconcileEvent) { note("reconciled", e.Context) },
				Lost:       func(e idempotency.LostEvent) { note("lost", e.Context) },
				Called:     func(e idempotency.CallEvent) { note(e.Step, e.Context) },
			},
		})
		var c counter
		for _, name := range []string{"A", "B"} {
			ctx, cancel := context.WithCancel(context.WithValue(t.Context(), request{}, name))
			fails := c.failing(errors.New("500"))
			g.Do(ctx, asked, func(run context.Context, ex *idempotency.Execution) (idempotency.Result, error) {
				cancel()
				return fails(run, ex)
			})
			cancel()
		}
		want := []string{"claim A", "claimed A", "unknown A", "ran A", "claim B", "claimed B", "reconciled B", "unknown B"}
		if !slices.Equal(d.lines, want) {
			t.Errorf("%q\nwant\n%q", d.lines, want)
		}

		other := asked
		other.Key.Value = "req-002"
		g.Do(context.WithValue(t.Context(), request{}, "C"), other, func(run context.Context, _ *idempotency.Execution) (idempotency.Result, error) {
			down.Store(true)
			<-run.Done()
			return idempotency.Result{}, run.Err()
		})
		for _, want := range []string{"renew C", "lost C"} {
			if !slices.Contains(d.lines, want) {
				t.Errorf("%q is not in %q", want, d.lines)
			}
		}
	})
}

// Logging an event must not reveal context values.
func TestPrintedEventOmitsContext(t *testing.T) {
	ctx := context.WithValue(t.Context(), request{}, "bearer")
	for _, e := range []any{
		idempotency.ClaimEvent{Operation: "orders", Context: ctx},
		idempotency.RunEvent{Operation: "orders", Context: ctx},
		idempotency.ReconcileEvent{Operation: "orders", Context: ctx},
		idempotency.LostEvent{Operation: "orders", Context: ctx},
		idempotency.CallEvent{Operation: "orders", Context: ctx},
		idempotency.SweepEvent{Unknown: map[string]int{"orders": 1}, Context: ctx},
	} {
		written, err := json.Marshal(e)
		if err != nil {
			t.Error(err)
		}
		text := fmt.Sprintf("%v %+v %s %#v", e, e, e, e) + string(written)
		if strings.Contains(text, "bearer") || strings.Contains(string(written), "Context") || !strings.Contains(fmt.Sprint(e), "orders") {
			t.Errorf("%T: %s", e, text)
		}
	}
}

func TestJoinCallsBoth(t *testing.T) {
	var told []string
	as := func(name string) *idempotency.Trace {
		return &idempotency.Trace{
			Claimed:    func(idempotency.ClaimEvent) { told = append(told, name+" claimed") },
			Ran:        func(idempotency.RunEvent) { told = append(told, name+" ran") },
			Reconciled: func(idempotency.ReconcileEvent) { told = append(told, name+" reconciled") },
			Lost:       func(idempotency.LostEvent) { told = append(told, name+" lost") },
			Called:     func(idempotency.CallEvent) { told = append(told, name+" called") },
		}
	}
	for _, c := range []struct {
		joined *idempotency.Trace
		want   string
	}{
		{idempotency.Join(as("a"), as("b")), "a claimed, b claimed, a ran, b ran, a reconciled, b reconciled, a lost, b lost, a called, b called"},
		{idempotency.Join(nil, as("b")), "b claimed, b ran, b reconciled, b lost, b called"},
		{idempotency.Join(as("a"), &idempotency.Trace{}), "a claimed, a ran, a reconciled, a lost, a called"},
	} {
		told = nil
		c.joined.Claimed(idempotency.ClaimEvent{})
		c.joined.Ran(idempotency.RunEvent{})
		c.joined.Reconciled(idempotency.ReconcileEvent{})
		c.joined.Lost(idempotency.LostEvent{})
		c.joined.Called(idempotency.CallEvent{})
		if got := strings.Join(told, ", "); got != c.want {
			t.Errorf("%s\nwant\n%s", got, c.want)
		}
	}
}
