package idempotency_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/idempotency/memstore"
	"github.com/quorumlock/quorumlock/internal/harness/bubble"
)

// table is the source of truth. It counts the orders actually placed.
type table struct{ orders int }

// truthful is a Reconciler that reports whether the table has an order.
func (b *table) truthful(context.Context, idempotency.Record) (idempotency.Verdict, error) {
	if b.orders > 0 {
		return idempotency.Happened(idempotency.Result{Response: []byte("o1001")}), nil
	}
	return idempotency.DidNotHappen(), nil
}

// endings lists the ways an execution can finish, with and without taking
// effect.
var endings = map[string]func(b *table) (idempotency.Result, error){
	"done": func(b *table) (idempotency.Result, error) {
		b.orders++
		return idempotency.Result{Response: []byte("o1001")}, nil
	},
	"failed after its effect": func(b *table) (idempotency.Result, error) {
		b.orders++
		return idempotency.Result{}, errors.New("500")
	},
	"failed before its effect": func(*table) (idempotency.Result, error) {
		return idempotency.Result{}, errors.New("500")
	},
	"panicked after its effect": func(b *table) (idempotency.Result, error) {
		b.orders++
		panic("500")
	},
	"had no effect": func(*table) (idempotency.Result, error) {
		return idempotency.Result{}, idempotency.NoEffect(errors.New("401"))
	},
}

// Each kind of fault is injected at each store call, either once or from that
// call onward, for each way an execution can finish. The store then recovers
// and the client retries.
func TestStoreFaultsNeverDuplicateEffect(t *testing.T) {
	const calls = 8 // more than a request makes
	for ending, end := range endings {
		for _, f := range []fault{requestLost, replyLost, hanging, hangingAfter} {
			for _, onwards := range []bool{false, true} {
				for at := 1; at <= calls; at++ {
					for _, asks := range []bool{true, false} {
						name := fmt.Sprintf("%s, %v at call %d, persistent %v, reconciler %v", ending, f, at, onwards, asks)
						bubble.Test(t, func(t *testing.T) { failing(t, name, end, f, at, onwards, asks) })
					}
				}
			}
		}
	}
}

func failing(t *testing.T, name string, end func(*table) (idempotency.Result, error), f fault, at int, onwards, asks bool) {
	s := memory()
	var b table
	config := idempotency.Config{}
	if asks {
		config.Reconciler = b.truthful
	}
	broken := &faultyStore{Store: s, fails: func(call int, _ string) fault {
		if call == at || onwards && call > at {
			return f
		}
		return fine
	}}
	first := func(ctx context.Context, _ *idempotency.Execution) (idempotency.Result, error) {
		time.Sleep(6 * time.Second) // one renewal
		return end(&b)
	}
	info, panicked, err := attempt(t, guard(t, broken, config), first)
	if panicked == nil && (err == nil && !info.Ran || info.Stored == (info.StoreErr != nil)) {
		t.Errorf("%s: %+v, %v", name, info, err)
	}
	well := guard(t, s, config)
	var last error
	for range 6 { // outlast the lease and the retry delay
		var r idempotency.Result
		r, _, last = well.Do(t.Context(), asked, func(context.Context, *idempotency.Execution) (idempotency.Result, error) {
			b.orders++
			return idempotency.Result{Response: []byte("o1001")}, nil
		})
		if last == nil && string(r.Response) != "o1001" {
			t.Errorf("%s: %q", name, r.Response)
		}
		time.Sleep(16 * time.Second)
	}
	if b.orders > 1 {
		t.Errorf("%s: %d orders", name, b.orders)
	}
	switch {
	case asks && (last != nil || b.orders != 1):
		t.Errorf("%s: got %d orders and final error %v, want 1 and nil", name, b.orders, last)
	case last != nil && !errors.Is(last, idempotency.ErrUnknown):
		t.Errorf("%s: final error = %v, want nil or ErrUnknown", name, last)
	}
}

// The process crashes at each store call in turn, while the store stays up.
func TestCrashesNeverDuplicateEffect(t *testing.T) {
	for ending, end := range endings {
		for at := 1; at <= 5; at++ {
			for _, after := range []bool{false, true} {
				name := fmt.Sprintf("%s, crash at call %d, call applied %v", ending, at, after)
				bubble.Test(t, func(t *testing.T) {
					f := requestLost
					if after {
						f = replyLost
					}
					// A crashed process causes no further effects or store
					// calls.
					var dead atomic.Bool
					end := func(b *table) (idempotency.Result, error) {
						if dead.Load() {
							panic("dead")
						}
						return end(b)
					}
					failingFrom := func(call int, _ string) fault {
						if call >= at {
							dead.Store(true)
						}
						if call == at {
							return f
						}
						if call > at {
							return requestLost
						}
						return fine
					}
					dying(t, name, end, failingFrom)
				})
			}
		}
	}
}

func dying(t *testing.T, name string, end func(*table) (idempotency.Result, error), fails func(int, string) fault) {
	s := memory()
	var b table
	attempt(t, guard(t, &faultyStore{Store: s, fails: fails}, idempotency.Config{Reconciler: b.truthful}),
		func(context.Context, *idempotency.Execution) (idempotency.Result, error) {
			time.Sleep(6 * time.Second)
			return end(&b)
		})
	time.Sleep(time.Minute)
	g := guard(t, s, idempotency.Config{Reconciler: b.truthful})
	r, info, err := g.Do(t.Context(), asked, func(context.Context, *idempotency.Execution) (idempotency.Result, error) {
		b.orders++
		return idempotency.Result{Response: []byte("o1001")}, nil
	})
	if err != nil || string(r.Response) != "o1001" || b.orders != 1 {
		t.Errorf("%s: %q, %+v, %v, %d orders", name, r.Response, info, err, b.orders)
	}
}

func TestDoFailsWhenStoreHangs(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := &faultyStore{Store: memory(), fails: func(int, string) fault { return hanging }}
		begun := time.Now()
		var c counter
		_, info, err := guard(t, s, idempotency.Config{}).Do(t.Context(), asked, c.answering("", 0))
		if !errors.Is(err, idempotency.ErrStoreUnavailable) || info.Ran || info.Stored || c.runs() != 0 {
			t.Errorf("%+v, %v, %d runs", info, err, c.runs())
		}
		if took := time.Since(begun); took > 2500*time.Millisecond {
			t.Errorf("Do took %v, want at most 2.5s", took)
		}
	})
}

func TestLostClaimReplyDoesNotBlockKey(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m := memory()
		s := &faultyStore{Store: m, fails: func(_ int, step string) fault {
			if step == "claim" {
				return replyLost
			}
			return fine
		}}
		var c counter
		if _, _, err := guard(t, s, idempotency.Config{}).Do(t.Context(), asked, c.answering("", 0)); !errors.Is(err, idempotency.ErrStoreUnavailable) {
			t.Errorf("%v", err)
		}
		if _, info, err := guard(t, m, idempotency.Config{}).Do(t.Context(), asked, c.answering("o1001", 0)); err != nil || !info.Ran || c.runs() != 1 {
			t.Errorf("immediate retry: %+v, %v, %d runs", info, err, c.runs())
		}

		// Abandoning a claim that may have been a takeover must not free the
		// key.
		m = memory()
		s.Store = m
		interrupted(t, m)
		if _, _, err := guard(t, s, idempotency.Config{}).Do(t.Context(), asked, c.answering("", 0)); !errors.Is(err, idempotency.ErrStoreUnavailable) {
			t.Errorf("%v", err)
		}
		if _, info, err := guard(t, m, idempotency.Config{}).Do(t.Context(), asked, c.answering("", 0)); !errors.Is(err, idempotency.ErrUnknown) || info.Outcome != idempotency.Takeover || c.runs() != 1 {
			t.Errorf("retry after the abandoned takeover: %+v, %v, %d runs", info, err, c.runs())
		}
	})
}

// A try that gets no reply uses only half of the remaining StoreTimeout.
func TestStoreCallIsRetriedAfterTimeout(t *testing.T) {
	for _, f := range []fault{hanging, hangingAfter} {
		bubble.Test(t, func(t *testing.T) {
			s := &faultyStore{Store: memory(), fails: func(call int, _ string) fault {
				if call%3 != 0 { // two of three tries
					return f
				}
				return fine
			}}
			var c counter
			begun := time.Now()
			_, info, err := guard(t, s, idempotency.Config{}).Do(t.Context(), asked, c.answering("o1001", 0))
			if err != nil || !info.Stored || c.runs() != 1 || time.Since(begun) > 4*time.Second {
				t.Errorf("%v: %+v, %v, after %v", f, info, err, time.Since(begun))
			}
		})
	}
}

// RunDegraded relies on the application's database to reject duplicates.
func TestDegradedExecutionStoresResultIfPossible(t *testing.T) {
	for name, c := range map[string]struct {
		fails  func(call int, step string) fault
		stored bool
	}{
		"store stays down":   {func(int, string) fault { return requestLost }, false},
		"store recovers":     {func(call int, _ string) fault { return []fault{fine, requestLost}[max(0, min(1, 4-call))] }, true},
		"claim replies lost": {func(call int, _ string) fault { return []fault{fine, replyLost}[max(0, min(1, 4-call))] }, true},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				s := memory()
				g := guard(t, &faultyStore{Store: s, fails: c.fails}, idempotency.Config{})
				r := asked
				r.RunDegraded = true
				var seen idempotency.Execution
				result, info, err := g.Do(t.Context(), r, func(_ context.Context, ex *idempotency.Execution) (idempotency.Result, error) {
					seen = *ex
					return idempotency.Result{Response: []byte("o1001")}, nil
				})
				if err != nil || string(result.Response) != "o1001" || !info.Degraded || !info.Ran || info.Attempt != 0 || info.Stored != c.stored {
					t.Errorf("%q, %+v, %v", result.Response, info, err)
				}
				if !seen.Degraded || seen.Takeover {
					t.Errorf("unexpected Execution: %+v", seen)
				}
				if c.stored != (state(t, s) == idempotency.StateSuccess) {
					t.Errorf("want stored = %v, got state %v", c.stored, state(t, s))
				}
			})
		})
	}
}

// Cancellation by the caller must not be mistaken for a store outage.
func TestCanceledRequestDoesNotRunDegraded(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := &faultyStore{Store: memory(), fails: func(int, string) fault { return hanging }}
		ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
		defer cancel()
		r := asked
		r.RunDegraded = true
		var c counter
		if _, info, err := guard(t, s, idempotency.Config{}).Do(ctx, r, c.answering("", 0)); !errors.Is(err, context.DeadlineExceeded) || errors.Is(err, idempotency.ErrStoreUnavailable) || c.runs() != 0 {
			t.Errorf("%+v, %v, %d runs", info, err, c.runs())
		}
	})
}

var (
	firstWorld = flag.Uint64("world", 0, "seed of the first random simulation")
	worlds     = flag.Uint64("worlds", 400, "number of random simulations to run")
)

// Several processes repeatedly receive the same request while store calls fail,
// processes crash and restart, and clocks drift. The source of truth accepts
// duplicates, so the Guards alone must ensure that the effect happens once.
func TestRandomWorldsHaveOneEffect(t *testing.T) {
	for seed := *firstWorld; seed < *firstWorld+*worlds; seed++ {
		bubble.Test(t, func(t *testing.T) {
			w := &world{T: t, seed: seed, store: memstore.New(clock.NewSkewed(1))}
			w.live()
			if t.Failed() {
				t.Fatalf("to reproduce: go test ./idempotency -run TestRandomWorlds -world %d -worlds 1", seed)
			}
		})
	}
}

type world struct {
	*testing.T
	seed  uint64
	store *memstore.Store

	mu      sync.Mutex // guards effects
	effects int
}

// draw returns a random source derived from the seed and its arguments. It is
// independent of earlier draws, so goroutine scheduling does not affect the
// simulation.
func (w *world) draw(question ...any) *rand.Rand {
	h := fnv.New64a()
	fmt.Fprint(h, question...)
	return rand.New(rand.NewPCG(w.seed, h.Sum64()))
}

func (w *world) live() {
	var processes sync.WaitGroup
	for p := range 3 {
		processes.Go(func() { w.process(p) })
	}
	processes.Wait()
	w.settle()
}

// process simulates three incarnations of process p, each with an unreliable
// connection to the store.
func (w *world) process(p int) {
	for life := range 3 {
		r := w.draw("clock", p, life)
		c := clock.NewSkewed(0.96 + 0.08*r.Float64())
		c.Step(time.Duration(r.IntN(3)-1) * time.Hour)
		cutAt := time.Duration(r.Int64N(int64(40 * time.Second)))
		heals := cutAt + time.Duration(r.Int64N(int64(20*time.Second)))
		born := time.Now()
		steps := map[string]int{} // guarded by the world's mutex
		faultyStore := &faultyStore{Store: w.store,
			takes: func(string) time.Duration {
				w.mu.Lock()
				defer w.mu.Unlock()
				steps["takes"]++
				return time.Duration(w.draw("takes", p, life, steps["takes"]).Int64N(int64(300 * time.Millisecond)))
			},
			fails: func(_ int, step string) fault {
				w.mu.Lock()
				defer w.mu.Unlock()
				steps[step]++
				if age := time.Since(born); age >= cutAt && age < heals {
					return requestLost
				}
				if r := w.draw("fails", p, life, step, steps[step]); r.IntN(100) < 30 {
					return fault(1 + r.IntN(int(late)))
				}
				return fine
			}}
		g := guard(w.T, faultyStore, idempotency.Config{Lease: 8 * time.Second, UnknownRetry: 5 * time.Second, Clock: c, Reconciler: w.reconciler(p, life)})
		for request := range 4 {
			r := w.draw("request", p, life, request)
			time.Sleep(time.Duration(r.Int64N(int64(12 * time.Second))))
			if w.request(g, faultyStore, r) {
				break // the process crashed
			}
		}
		faultyStore.under.Wait()
	}
}

var errKilled = errors.New("killed")

// request makes one request and reports whether the process crashed.
func (w *world) request(g *idempotency.Guard, faultyStore *faultyStore, r *rand.Rand) (died bool) {
	defer func() {
		if p := recover(); p == errKilled {
			died = true
		}
	}()
	before, after, end := r.Int64N(int64(12*time.Second)), r.Int64N(int64(6*time.Second)), r.IntN(10)
	result, info, err := g.Do(w.Context(), asked, func(ctx context.Context, _ *idempotency.Execution) (idempotency.Result, error) {
		if clock.Sleep(ctx, clock.NewSkewed(1), time.Duration(before)) != nil {
			return idempotency.Result{}, context.Cause(ctx)
		}
		if end == 0 {
			return idempotency.Result{}, idempotency.NoEffect(errors.New("401"))
		}
		if end == 1 {
			faultyStore.die()
			panic(errKilled)
		}
		w.mu.Lock()
		w.effects++
		w.mu.Unlock()
		time.Sleep(time.Duration(after)) // deliberately ignores ctx
		switch end {
		case 2:
			faultyStore.die()
			panic(errKilled)
		case 3:
			panic("500")
		case 4:
			return idempotency.Result{}, errors.New("500")
		}
		return idempotency.Result{Response: []byte("o1001")}, nil
	})
	if err == nil && string(result.Response) != "o1001" {
		w.Errorf("got response %q (%+v), want o1001", result.Response, info)
	}
	return false
}

// reconciler returns a Reconciler that reports the true outcome or, at random,
// CannotTell.
func (w *world) reconciler(who ...any) idempotency.Reconciler {
	n := 0
	return func(ctx context.Context, _ idempotency.Record) (idempotency.Verdict, error) {
		w.mu.Lock()
		n++
		r := w.draw("reconciler", who, n)
		w.mu.Unlock()
		if clock.Sleep(ctx, clock.NewSkewed(1), time.Duration(r.Int64N(int64(2*time.Second)))) != nil {
			return idempotency.Verdict{}, context.Cause(ctx)
		}
		w.mu.Lock()
		defer w.mu.Unlock()
		switch {
		case r.IntN(5) == 0:
			return idempotency.CannotTell("database unavailable"), nil
		case w.effects > 0:
			return idempotency.Happened(idempotency.Result{Response: []byte("o1001")}), nil
		}
		return idempotency.DidNotHappen(), nil
	}
}

// settle retries the request until it succeeds and checks that it took effect
// exactly once.
func (w *world) settle() {
	g := guard(w.T, w.store, idempotency.Config{Lease: 8 * time.Second, UnknownRetry: 5 * time.Second, Reconciler: w.reconciler("last")})
	for range 100 {
		result, _, err := g.Do(w.Context(), asked, func(context.Context, *idempotency.Execution) (idempotency.Result, error) {
			w.mu.Lock()
			defer w.mu.Unlock()
			w.effects++
			return idempotency.Result{Response: []byte("o1001")}, nil
		})
		if err == nil {
			if string(result.Response) != "o1001" || w.effects != 1 {
				w.Errorf("world %d: got final response %q and %d effects, want o1001 and 1", w.seed, result.Response, w.effects)
			}
			return
		}
		time.Sleep(3 * time.Second)
	}
	w.Errorf("world %d: request never succeeded", w.seed)
}
