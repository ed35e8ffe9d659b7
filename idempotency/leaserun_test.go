package idempotency_test

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/internal/harness/bubble"
)

// Only an error marked with NoEffect frees the key.
func TestFailureNeverFreesKey(t *testing.T) {
	failure := errors.New("500")
	for name, fail := range map[string]func() error{
		"an error":          func() error { return failure },
		"a context's error": func() error { return context.Canceled },
		"a panic":           func() error { panic("nil map") },
		"a nil panic":       func() error { panic(nil) },
		"Goexit":            func() error { runtime.Goexit(); return nil },
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				s := memory()
				g := guard(t, s, idempotency.Config{})
				effects := 0
				fn := func(context.Context, *idempotency.Execution) (idempotency.Result, error) {
					effects++
					return idempotency.Result{}, fail()
				}
				info, panicked, err := attempt(t, g, fn)
				switch {
				case name == "a panic" && panicked != "nil map":
					t.Errorf("recovered %v, want the Func's panic", panicked)
				case name == "an error" && (err != failure || !info.Stored || !info.Ran):
					t.Errorf("%+v, %v", info, err)
				}
				if got := state(t, s); got != idempotency.StateUnknown {
					t.Errorf("state = %v, want UNKNOWN", got)
				}
				for range 10 {
					info, _, err := attempt(t, g, fn)
					var unknown *idempotency.UnknownError
					if !errors.As(err, &unknown) || unknown.RetryAfter <= 0 || unknown.RetryAfter > 30*time.Second || info.Ran {
						t.Errorf("retry: %+v, %v", info, err)
					}
					time.Sleep(7 * time.Second) // retry both before and after UnknownRetry elapses
				}
				if effects != 1 {
					t.Errorf("%d effects", effects)
				}
			})
		})
	}
}

func TestRenewalStopsIfErrorPanicsInUnwrap(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		g := guard(t, memory(), idempotency.Config{})
		fn := new(counter).failing((*fs.PathError)(nil))
		_, panicked, _ := attempt(t, g, fn)
		time.Sleep(15 * time.Second) // one lease
		if _, _, err := attempt(t, g, fn); panicked == nil || !errors.Is(err, idempotency.ErrUnknown) {
			t.Errorf("recovered %v, and the retry got %v; want a panic and ErrUnknown", panicked, err)
		}
	})
}

func TestNoEffectFreesKey(t *testing.T) {
	s := memory()
	g := guard(t, s, idempotency.Config{})
	var c counter
	unauthorized := errors.New("401")
	_, info, err := g.Do(t.Context(), asked, c.failing(idempotency.NoEffect(unauthorized)))
	if !errors.Is(err, unauthorized) || err.Error() != "401" || !info.Stored || state(t, s) != 0 {
		t.Errorf("%+v, %v, %v", info, err, state(t, s))
	}
	if _, info, err := g.Do(t.Context(), asked, c.answering("o1001", 0)); err != nil || !info.Ran || info.Attempt != 1 {
		t.Errorf("retry: %+v, %v", info, err)
	}
	if idempotency.NoEffect(nil) != nil {
		t.Error("NoEffect(nil) is an error")
	}
}

// A permanent rejection is stored like any other result.
func TestRejectionIsReplayed(t *testing.T) {
	g := guard(t, memory(), idempotency.Config{})
	var c counter
	for range 3 {
		r, _, err := g.Do(t.Context(), asked, c.answering("409 out of stock", 0))
		if err != nil || string(r.Response) != "409 out of stock" {
			t.Errorf("%q, %v", r.Response, err)
		}
	}
	if c.runs() != 1 {
		t.Errorf("%d runs", c.runs())
	}
}

func TestTombstoneIsNeitherReplayedNorExecuted(t *testing.T) {
	g := guard(t, memory(), idempotency.Config{MaxResponse: 100})
	for name, c := range map[string]struct {
		result idempotency.Result
		left   string
	}{
		"explicit":  {idempotency.Result{Response: []byte("/orders/o1001"), Tombstone: true}, "/orders/o1001"},
		"too large": {idempotency.Result{Response: bytes.Repeat([]byte("x"), 101)}, ""},
	} {
		r, runs := asked, 0
		r.Key.Value = name
		fn := func(context.Context, *idempotency.Execution) (idempotency.Result, error) {
			runs++
			return c.result, nil
		}
		first, info, err := g.Do(t.Context(), r, fn)
		if err != nil || !bytes.Equal(first.Response, c.result.Response) || !info.Stored {
			t.Errorf("%s: first call returned %d bytes, %+v, %v", name, len(first.Response), info, err)
		}
		again, info, err := g.Do(t.Context(), r, fn)
		if !errors.Is(err, idempotency.ErrNotReplayable) || string(again.Response) != c.left || !again.Tombstone || info.Replayed || runs != 1 {
			t.Errorf("%s: retry returned %q, %+v, %v, after %d runs", name, again.Response, info, err, runs)
		}
	}
	whole := asked
	whole.Key.Value = "just fits"
	for range 2 {
		r, _, err := g.Do(t.Context(), whole, func(context.Context, *idempotency.Execution) (idempotency.Result, error) {
			return idempotency.Result{Response: bytes.Repeat([]byte("x"), 100)}, nil
		})
		if err != nil || len(r.Response) != 100 {
			t.Errorf("%d bytes, %v", len(r.Response), err)
		}
	}
}

// Reason and Holder are truncated and sanitized so that every store accepts
// them.
func TestReasonAndHolderAreSanitized(t *testing.T) {
	s := memory()
	g := guard(t, s, idempotency.Config{Holder: "host \xff"})
	var c counter
	g.Do(t.Context(), asked, c.failing(errors.New("bad \xff and \x00 and "+strings.Repeat("é", 500))))
	r, err := s.Get(t.Context(), order)
	if err != nil || !strings.HasPrefix(r.Reason, "the run failed: bad ? and ? and éé") || len(r.Reason) > 200 || len(r.Reason) < 199 {
		t.Errorf("%d bytes: %q, %v", len(r.Reason), r.Reason, err)
	}
	if r.Holder != "host ?" {
		t.Errorf("Holder = %q, want the invalid byte replaced", r.Holder)
	}
}

// If the store loses the record during an execution whose outcome is unknown,
// the record is recreated as UNKNOWN.
func TestUnknownOutcomeRecreatesLostRecord(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := &bare{memory()}
		g := guard(t, s, idempotency.Config{})
		var run counter
		_, info, _ := g.Do(t.Context(), asked, func(ctx context.Context, ex *idempotency.Execution) (idempotency.Result, error) {
			s.Store = memory() // simulate a failover to an empty replica
			return run.failing(errors.New("commit timed out"))(ctx, ex)
		})
		if _, _, err := g.Do(t.Context(), asked, run.answering("o1001", 0)); !errors.Is(err, idempotency.ErrUnknown) || run.runs() != 1 || !info.Stored {
			t.Errorf("%+v, then %v after %d runs", info, err, run.runs())
		}
	})
}
