package idempotency_test

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/fingerprint"
	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/internal/guardcall"
	"github.com/quorumlock/quorumlock/internal/harness/bubble"
)

func TestRetryReplaysFirstResult(t *testing.T) {
	g := guard(t, memory(), idempotency.Config{})
	var c counter
	for i, want := range []idempotency.Info{
		{Outcome: idempotency.Created, Attempt: 1, Ran: true, Stored: true},
		{Outcome: idempotency.Replay, Attempt: 1, Replayed: true, Stored: true},
		{Outcome: idempotency.Replay, Attempt: 1, Replayed: true, Stored: true},
	} {
		r, info, err := g.Do(t.Context(), asked, c.answering("o1001", 0))
		if err != nil || string(r.Response) != "o1001" || info != want {
			t.Errorf("call %d: %q, %+v, %v", i, r.Response, info, err)
		}
	}
	if c.runs() != 1 {
		t.Errorf("got %d executions, want 1", c.runs())
	}
}

// Reusing a key returns ErrMismatch whether the first request is running,
// interrupted or complete.
func TestDoRejectsMismatchInEveryState(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := memory()
		g := guard(t, s, idempotency.Config{})
		var c counter
		misuse := func(when string) {
			t.Helper()
			other := asked
			other.Fingerprint = "v1:y"
			_, info, err := g.Do(t.Context(), other, c.answering("o1002", 0))
			if !errors.Is(err, idempotency.ErrMismatch) || info.Outcome != idempotency.Mismatch || info.Ran {
				t.Errorf("%s: %+v, %v", when, info, err)
			}
		}
		interrupted(t, s)
		misuse("lease expired")
		if _, _, err := g.Do(t.Context(), asked, c.answering("o1001", 0)); !errors.Is(err, idempotency.ErrUnknown) {
			t.Errorf("%v", err)
		}
		misuse("unknown")

		g = guard(t, memory(), idempotency.Config{})
		var running sync.WaitGroup
		running.Go(func() { g.Do(context.WithoutCancel(t.Context()), asked, c.answering("o1001", time.Second)) })
		time.Sleep(100 * time.Millisecond)
		misuse("running")
		running.Wait()
		misuse("done")
		if c.runs() != 1 {
			t.Errorf("%d runs", c.runs())
		}
	})
}

func TestAlternatesMatchOlderFingerprint(t *testing.T) {
	g := guard(t, memory(), idempotency.Config{})
	var c counter
	if _, _, err := g.Do(t.Context(), asked, c.answering("o1001", 0)); err != nil {
		t.Fatal(err)
	}
	newer := idempotency.Request{Key: order, Fingerprint: "v2:x", Alternates: []fingerprint.Print{"v1:x"}}
	if r, info, err := g.Do(t.Context(), newer, c.answering("o1002", 0)); err != nil || !info.Replayed || string(r.Response) != "o1001" {
		t.Errorf("%q, %+v, %v", r.Response, info, err)
	}
}

func TestConcurrentCallsExecuteOnce(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := memory()
		var c counter
		var busy, ran atomic.Int32
		var all sync.WaitGroup
		for range 100 {
			all.Go(func() {
				// Separate Guards simulate separate processes.
				_, info, err := guard(t, s, idempotency.Config{}).Do(t.Context(), asked, c.answering("o1001", time.Second))
				switch {
				case errors.Is(err, idempotency.ErrInProgress):
					busy.Add(1)
				case err == nil && info.Ran:
					ran.Add(1)
				}
			})
		}
		all.Wait()
		if c.runs() != 1 || ran.Load() != 1 || busy.Load() != 99 {
			t.Errorf("%d runs, %d ran, %d in progress", c.runs(), ran.Load(), busy.Load())
		}
	})
}

func TestRetentionDefaultsToOneDay(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		g := guard(t, memory(), idempotency.Config{})
		var c counter
		for _, step := range []struct {
			wait time.Duration
			runs int
		}{{0, 1}, {24*time.Hour - time.Second, 1}, {time.Second, 2}} { // retention starts at completion
			time.Sleep(step.wait)
			if _, _, err := g.Do(t.Context(), asked, c.answering("o1001", 29*time.Second)); err != nil || c.runs() != step.runs {
				t.Errorf("%v later: %d runs, %v, want %d", step.wait, c.runs(), err, step.runs)
			}
		}
	})
}

// If the client disconnects, the execution continues and its result is stored.
func TestExecutionSurvivesCallerCancellation(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		g := guard(t, memory(), idempotency.Config{})
		ctx, hangUp := context.WithTimeout(t.Context(), 200*time.Millisecond)
		defer hangUp()
		effects := 0
		fn := func(run context.Context, _ *idempotency.Execution) (idempotency.Result, error) {
			time.Sleep(100 * time.Millisecond)
			effects++
			time.Sleep(400 * time.Millisecond)
			return idempotency.Result{Response: []byte("o1001")}, run.Err()
		}
		if _, info, err := g.Do(ctx, asked, fn); err != nil || !info.Stored || ctx.Err() == nil {
			t.Errorf("%+v, %v", info, err)
		}
		time.Sleep(500 * time.Millisecond)
		r, info, err := g.Do(t.Context(), asked, fn)
		if err != nil || !info.Replayed || string(r.Response) != "o1001" || effects != 1 {
			t.Errorf("%q, %+v, %v, %d effects", r.Response, info, err, effects)
		}
	})
}

func TestCanceledCallDoesNotClaim(t *testing.T) {
	s := memory()
	ctx, cancel := context.WithCancelCause(t.Context())
	gone := errors.New("the client is gone")
	cancel(gone)
	var c counter
	if _, _, err := guard(t, s, idempotency.Config{}).Do(ctx, asked, c.answering("", 0)); !errors.Is(err, gone) || !errors.Is(err, context.Canceled) {
		t.Errorf("%v", err)
	}
	ctx, cancel = context.WithCancelCause(t.Context())
	cancel(fmt.Errorf("another call: %w", idempotency.ErrMismatch))
	if _, _, err := guard(t, s, idempotency.Config{}).Do(ctx, asked, c.answering("", 0)); errors.Is(err, idempotency.ErrMismatch) || !errors.Is(err, context.Canceled) {
		t.Errorf("got %v, want context.Canceled without the other call's ErrMismatch", err)
	}
	if state(t, s) != 0 || c.runs() != 0 {
		t.Errorf("%v, %d runs", state(t, s), c.runs())
	}
}

// countBubbleGoroutines returns the number of goroutines in synctest bubbles. Unlike
// runtime.NumGoroutine, it omits one that has exited but is still being torn down.
func countBubbleGoroutines() int {
	buf := make([]byte, 1<<20)
	return strings.Count(string(buf[:runtime.Stack(buf, true)]), ", synctest bubble ")
}

func TestDoLeavesNoGoroutine(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := memory()
		g := guard(t, s, idempotency.Config{ExecTimeout: time.Minute})
		var c counter
		before := countBubbleGoroutines()
		for name, fn := range map[string]idempotency.Func{
			"succeeds":  c.answering("o1001", time.Second),
			"fails":     c.failing(errors.New("500")),
			"no effect": c.failing(idempotency.NoEffect(errors.New("401"))),
			"long":      c.answering("o1001", 2*time.Minute),
		} {
			r := asked
			r.Key.Value = name
			for range 2 { // the second call is a retry
				g.Do(t.Context(), r, fn)
				synctest.Wait()
				if n := countBubbleGoroutines(); n > before {
					t.Errorf("%s: got %d goroutines, want %d", name, n, before)
				}
			}
		}
	})
}

func TestDoRejectsInvalidRequest(t *testing.T) {
	g := guard(t, memory(), idempotency.Config{})
	for name, spoil := range map[string]func(*idempotency.Request){
		"Principal":             func(r *idempotency.Request) { r.Key.Principal = "" },
		"Operation":             func(r *idempotency.Request) { r.Key.Operation = "" },
		"Value":                 func(r *idempotency.Request) { r.Key.Value = strings.Repeat("x", 256) },
		"Fingerprint":           func(r *idempotency.Request) { r.Fingerprint = "" },
		"malformed fingerprint": func(r *idempotency.Request) { r.Fingerprint = "v1:\xff" },
		"without NUL":           func(r *idempotency.Request) { r.Alternates = []fingerprint.Print{"v1:\x00"} },
	} {
		r := asked
		spoil(&r)
		var c counter
		if _, _, err := g.Do(t.Context(), r, c.answering("", 0)); !errors.Is(err, idempotency.ErrInvalid) || !strings.Contains(err.Error(), name) || c.runs() != 0 {
			t.Errorf("%s: %v, %d runs", name, err, c.runs())
		}
	}
	if _, _, err := g.DoWith(t.Context(), asked, guardcall.Options{NoRecord: true}, nil); !errors.Is(err, idempotency.ErrInvalid) {
		t.Errorf("NoRecord: %v, want ErrInvalid", err)
	}
}

// Each principal has a separate key space.
func TestPrincipalsAreIsolated(t *testing.T) {
	g := guard(t, memory(), idempotency.Config{})
	for _, k := range []idempotency.Key{
		{Operation: "orders", Principal: "u1", Value: "req-001"},
		{Operation: "orders", Principal: "u2", Value: "req-001"},
		{Operation: "orders", Principal: "a:b", Value: "c"},
		{Operation: "orders", Principal: "a", Value: "b:c"},
	} {
		var c counter
		own := "of " + k.Principal + " " + k.Value
		r := idempotency.Request{Key: k, Fingerprint: "v1:x"}
		for range 2 {
			got, _, err := g.Do(t.Context(), r, c.answering(own, 0))
			if err != nil || string(got.Response) != own || c.runs() != 1 {
				t.Errorf("%+v: %q, %v, %d runs", k, got.Response, err, c.runs())
			}
		}
	}
}

func TestInProgressErrorReportsRetryAfter(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		g := guard(t, memory(), idempotency.Config{Lease: 9 * time.Second})
		var c counter
		began := time.Now()
		var running sync.WaitGroup
		running.Go(func() { g.Do(t.Context(), asked, c.answering("o1001", 12*time.Second)) })
		for _, step := range []struct{ at, want time.Duration }{
			{100 * time.Millisecond, time.Second}, // the minimum
			{2 * time.Second, 2 * time.Second},    // the record's age
			{5 * time.Second, 5 * time.Second},
			{8900 * time.Millisecond, 6100 * time.Millisecond}, // renewed at 6s, so the lease expires at 15s
		} {
			time.Sleep(time.Until(began.Add(step.at)))
			_, info, err := g.Do(t.Context(), asked, c.answering("o1002", 0))
			var busy *idempotency.InProgressError
			if !errors.As(err, &busy) || busy.RetryAfter != step.want || busy.Age != step.at || busy.Attempt != 1 || info.Outcome != idempotency.InProgress {
				t.Errorf("at %v: %v, want %v; %+v", step.at, err, step.want, info)
			}
		}
		running.Wait()
	})
}
