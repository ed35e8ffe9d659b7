package redlock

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

	"github.com/quorumlock/quorumlock/clock"
)

// This file tests guarantees that Do, TryDo and DoAll share.

// doForms runs fn under the key "k" with each method that takes a function.
var doForms = map[string]func(ctx context.Context, l *Locker, fn func(context.Context) error) error{
	"Do": func(ctx context.Context, l *Locker, fn func(context.Context) error) error {
		return l.Do(ctx, "k", func(ctx context.Context, _ *Lease) error { return fn(ctx) })
	},
	"TryDo": func(ctx context.Context, l *Locker, fn func(context.Context) error) error {
		return l.TryDo(ctx, "k", func(ctx context.Context, _ *Lease) error { return fn(ctx) })
	},
	"DoAll": func(ctx context.Context, l *Locker, fn func(context.Context) error) error {
		return l.DoAll(ctx, []string{"k", "l"}, func(ctx context.Context, _ Leases) error { return fn(ctx) })
	},
}

func noWork(context.Context) error { return nil }

func TestRan(t *testing.T) {
	_, nodes := startServers(t, 3)
	l, other := onServers(t, nodes, patient()), onServers(t, nodes, patient())
	acquire(t, other, "inner").KeepAlive()
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	_, innerHeld := l.TryAcquire(t.Context(), "inner")
	_, innerCanceled := l.Acquire(canceled, "inner")
	_, innerInvalid := l.Acquire(t.Context(), "")
	for name, do := range doForms {
		for _, own := range []error{nil, errors.New("own"), context.Canceled} {
			if err := do(t.Context(), l, func(context.Context) error { return own }); err != own || !Ran(err) {
				t.Errorf("%s: got %v with Ran %t, want %v itself", name, err, Ran(err), own)
			}
		}
		for _, inner := range []error{innerHeld, innerCanceled, innerInvalid, ErrClosed, fmt.Errorf("wrapped: %w", innerHeld)} {
			err := do(t.Context(), l, func(context.Context) error { return inner })
			if !Ran(err) || !Ran(fmt.Errorf("job: %w", err)) || !errors.Is(err, inner) || err.Error() != inner.Error() {
				t.Errorf("%s: got %v with Ran %t, want %v", name, err, Ran(err), inner)
			}
			// As in an errgroup, where one call's error cancels the others.
			ctx, cancel := context.WithCancelCause(t.Context())
			cancel(err)
			if err := do(ctx, l, noWork); Ran(err) || !errors.Is(err, context.Canceled) {
				t.Errorf("%s with a canceled context: got %v with Ran %t", name, err, Ran(err))
			}
		}
	}
	held := l.TryDo(t.Context(), "inner", func(context.Context, *Lease) error { return nil })
	shut(t, l)
	for _, err := range []error{held, l.Do(t.Context(), "k", nil), doForms["DoAll"](t.Context(), l, noWork)} {
		if Ran(err) {
			t.Errorf("Ran(%v) is true", err)
		}
	}
}

func TestQueuedCallersGetCauseOfWait(t *testing.T) {
	servers, nodes := startServers(t, 3)
	other := onServers(t, nodes, patient())
	acquire(t, other, "k").KeepAlive()
	check := func(form string, want, unwanted error) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		var failures atomic.Int32
		cfg := patient()
		cfg.Backoff = func(int) time.Duration {
			if failures.Add(1) == 20 {
				cancel()
			}
			return 10 * time.Millisecond
		}
		l := onServers(t, nodes, cfg)
		var callers sync.WaitGroup
		for range 20 {
			callers.Go(func() {
				if err := doForms[form](ctx, l, noWork); !errors.Is(err, want) || errors.Is(err, unwanted) || !errors.Is(err, context.Canceled) {
					t.Errorf("%s: wrong cause: got %v, want %v", form, err, want)
				}
			})
		}
		callers.Wait()
		shut(t, l)
	}
	check("Do", ErrHeld, ErrNoQuorum)
	check("DoAll", ErrHeld, ErrNoQuorum)
	shut(t, other)
	if err := errors.Join(servers[0].Kill(), servers[1].Kill()); err != nil {
		t.Fatal(err)
	}
	check("Do", ErrNoQuorum, ErrHeld)
	check("DoAll", ErrNoQuorum, ErrHeld)
}

// The deadlines fall at every point of the hand-off between local holders.
func TestCallersBehindLocalHoldersGetErrHeld(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(3)
		slow(mem, 5*time.Millisecond)
		l := newLocker(t, nodes, Config{})
		cycle(t, l, "connected")
		var callers sync.WaitGroup
		var timedOut atomic.Int32
		for i := range 200 {
			callers.Go(func() {
				ctx, cancel := context.WithTimeout(t.Context(), time.Duration(50+i)*time.Millisecond)
				defer cancel()
				err := doForms["Do"](ctx, l, func(context.Context) error { time.Sleep(3 * time.Millisecond); return nil })
				if err != nil && timedOut.Add(1) > 0 && !errors.Is(err, ErrHeld) {
					t.Errorf("got %v, want ErrHeld", err)
				}
			})
		}
		callers.Wait()
		if timedOut.Load() == 0 {
			t.Error("no caller timed out")
		}
	})
}

func TestCloseWaitsForFunction(t *testing.T) {
	_, nodes := startServers(t, 3)
	other := onServers(t, nodes, patient())
	for name, do := range doForms {
		l := onServers(t, nodes, patient())
		acquire(t, l, name)
		closed := make(chan error, 1)
		err := do(t.Context(), l, func(ctx context.Context) error {
			go func() { closed <- l.Close(t.Context()) }()
			<-ctx.Done()
			if cause := context.Cause(ctx); !errors.Is(cause, ErrClosed) {
				t.Errorf("%s: cause is %v, want ErrClosed", name, cause)
			}
			if _, err := other.Acquire(t.Context(), name); err != nil { // a lease without a function is released at once
				t.Error(err)
			}
			time.Sleep(50 * time.Millisecond)
			if err := do(t.Context(), l, noWork); !errors.Is(err, ErrClosed) {
				t.Errorf("%s during Close: got %v, want ErrClosed", name, err)
			}
			if err := doForms["TryDo"](t.Context(), other, noWork); !errors.Is(err, ErrHeld) || len(closed) > 0 {
				t.Errorf("%s: another client got %v during cleanup, and Close returned: %t", name, err, len(closed) > 0)
			}
			return nil
		})
		if !errors.Is(err, ErrClosed) || errors.Is(err, ErrLost) {
			t.Errorf("%s: got %v, want ErrClosed", name, err)
		}
		if err := errors.Join(<-closed, doForms["TryDo"](t.Context(), other, noWork)); err != nil {
			t.Errorf("%s: after Close: %v", name, err)
		}
	}
}

func TestFunctionDoesNotStartAfterClose(t *testing.T) {
	for name, do := range doForms {
		synctest.Test(t, func(t *testing.T) {
			_, nodes := memNodes(3)
			l := newLocker(t, nodes, Config{Trace: &Trace{Acquired: func(AcquireEvent) { time.Sleep(time.Second) }}})
			time.AfterFunc(time.Millisecond, func() { l.Close(t.Context()) })
			err := do(t.Context(), l, func(context.Context) error {
				t.Errorf("%s ran its function after Close released the key", name)
				return nil
			})
			if !errors.Is(err, ErrClosed) || Ran(err) {
				t.Errorf("%s: got %v with Ran %t", name, err, Ran(err))
			}
		})
	}
}

func TestCloseInsideFunctionLeavesKeyToExpire(t *testing.T) {
	const validity = 9898 * time.Millisecond
	for name, do := range doForms {
		for _, timeout := range []time.Duration{time.Second, time.Hour} {
			synctest.Test(t, func(t *testing.T) {
				mem, nodes := memNodes(3)
				var open atomic.Int32
				l := newLocker(t, nodes, Config{Trace: &Trace{
					Acquired: func(AcquireEvent) { open.Add(1) },
					Released: func(ReleaseEvent) { open.Add(-1) },
				}})
				err := do(t.Context(), l, func(context.Context) error {
					ctx, cancel := context.WithTimeout(t.Context(), timeout)
					defer cancel()
					start := time.Now()
					err := l.Close(ctx)
					if err == nil || !strings.Contains(err.Error(), `"k"`) || errors.Is(err, context.DeadlineExceeded) != (timeout < validity) {
						t.Errorf("%s, timeout %v: Close returned %v", name, timeout, err)
					}
					if took, want := time.Since(start), min(timeout, validity); took != want {
						t.Errorf("%s: Close took %v, want %v", name, took, want)
					}
					return nil
				})
				if !errors.Is(err, ErrClosed) || errors.Is(err, ErrLost) != (timeout > validity) {
					t.Errorf("%s, timeout %v: got %v", name, timeout, err)
				}
				if n := mem[0].Carried(OpRelease) + mem[0].Carried(OpExtend); n != 0 || open.Load() != 0 {
					t.Errorf("%s: %d releases and renewals sent, %d Released events missing", name, n, open.Load())
				}
			})
		}
	}
}

// itemsUntilYield runs a loop of items under one key, and returns how many of
// them, up to limit, ran before a second Locker got the key.
func itemsUntilYield(t *testing.T, looper, waiter *Locker, form string, item time.Duration, limit int) (items int) {
	var served atomic.Bool
	var waiting sync.WaitGroup
	defer waiting.Wait()
	for ; items < limit && !served.Load(); items++ {
		err := doForms[form](t.Context(), looper, func(context.Context) error {
			if items == 0 {
				waiting.Go(func() {
					doForms["Do"](t.Context(), waiter, func(context.Context) error { served.Store(true); return nil })
				})
			}
			time.Sleep(item)
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return items
}

func TestLoopYieldsOnServers(t *testing.T) {
	_, nodes := startServers(t, 3)
	const limit = 60
	n := itemsUntilYield(t, onServers(t, nodes, patient()), onServers(t, nodes, patient()), "Do", 100*time.Millisecond, limit)
	if t.Logf("the loop ran %d items", n); n == limit {
		t.Error("the waiter starved")
	}
}

func TestLoopYields(t *testing.T) {
	for _, form := range []string{"Do", "DoAll"} {
		for item, limit := range map[time.Duration]int{5 * time.Millisecond: 210, 100 * time.Millisecond: 13, 5 * time.Second: 12} {
			for range 5 {
				synctest.Test(t, func(t *testing.T) {
					_, nodes := memNodes(3)
					if itemsUntilYield(t, newLocker(t, nodes, Config{}), newLocker(t, nodes, Config{}), form, item, limit) == limit {
						t.Errorf("%s: the waiter starved for %d items of %v", form, limit, item)
					}
				})
			}
		}
	}
}

func TestYieldCostWithoutContention(t *testing.T) {
	for name, do := range doForms {
		for _, test := range []struct {
			item, gap, timeout time.Duration
			most               float64
		}{
			{10 * time.Millisecond, 0, time.Hour, 0.02},
			{3 * time.Second, 0, time.Hour, 0.02},
			{10 * time.Millisecond, 0, 12 * time.Millisecond, 0.02}, // shorter than the yield
			{10 * time.Millisecond, 20 * time.Millisecond, time.Hour, 0},
		} {
			synctest.Test(t, func(t *testing.T) {
				_, nodes := memNodes(3)
				l := newLocker(t, nodes, Config{})
				start, ideal := time.Now(), time.Duration(0)
				for ; ideal < 10*time.Second; ideal += test.item + test.gap {
					ctx, cancel := context.WithTimeout(t.Context(), test.timeout)
					err := do(ctx, l, func(context.Context) error { time.Sleep(test.item); return nil })
					if cancel(); err != nil {
						t.Fatalf("%s, %+v: %v", name, test, err)
					}
					time.Sleep(test.gap)
				}
				if cost := float64(time.Since(start)-ideal) / float64(ideal); cost > test.most {
					t.Errorf("%s, %+v: yielding cost %.4f", name, test, cost)
				}
			})
		}
	}
}

func numberedKeys(n int) []string {
	keys := make([]string, n)
	for i := range keys {
		keys[i] = fmt.Sprintf("key:%06d", i)
	}
	return keys
}

func TestDoAllBoundsConcurrency(t *testing.T) {
	servers, nodes := startServers(t, 3)
	n := MaxKeys
	if underRace() {
		n = 10_000
	}
	before := runtime.NumGoroutine()
	var unbounded atomic.Bool
	cfg := patient()
	cfg.TTL, cfg.MaxTTL = time.Hour, time.Hour // renewals have their own goroutines
	cfg.Trace = &Trace{Released: func(ReleaseEvent) {
		if runtime.NumGoroutine() > before+2000 {
			unbounded.Store(true)
		}
	}}
	l := onServers(t, nodes, cfg)
	err := l.DoAll(t.Context(), numberedKeys(n), func(ctx context.Context, leases Leases) error {
		if len(leases) != n {
			t.Errorf("got %d leases, want %d", len(leases), n)
		}
		return ctx.Err()
	})
	if err != nil || unbounded.Load() {
		t.Errorf("got %.200v; unbounded number of goroutines: %t", err, unbounded.Load())
	}
	eventually(t, "keys left", 0, func() int { return len(servers[0].keys(t)) })
	if _, err := l.TryAcquireAll(t.Context(), numberedKeys(MaxKeys+1)); !errors.Is(err, ErrInvalid) {
		t.Errorf("above the limit: got %.200v, want ErrInvalid", err)
	}
}

// The nodes need longer than NodeTimeout for all keys together.
func TestManyKeysDoNotTimeOutOnOwnBacklog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(3)
		l := newLocker(t, nodes, Config{NodeTimeout: 50 * time.Millisecond})
		synctest.Wait()
		slow(mem, 10*time.Millisecond)
		leases, err := l.TryAcquireAll(t.Context(), numberedKeys(5000))
		if err == nil {
			err = leases.Release(t.Context())
		}
		if err != nil {
			t.Errorf("wrong cause: healthy nodes gave %.200v", err)
		}
	})
}

func TestDoAllCostIsLinear(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(3)
		keys := numberedKeys(1000)
		for i := range 20 {
			for _, m := range mem {
				m.Put(keys[10*i], "busy", time.Duration(i+1)*time.Second)
			}
		}
		acquired, clk := 0, &countingClock{Clock: clock.NewSkewed(1)}
		l := newLocker(t, nodes, Config{Clock: clk, Trace: &Trace{Acquired: func(AcquireEvent) { acquired++ }}})
		err := l.DoAll(t.Context(), keys, func(ctx context.Context, _ Leases) error {
			synctest.Wait()
			clk.reads.Store(0)
			for range keys {
				ctx.Err()
			}
			if n := clk.reads.Load(); n > 3000 {
				t.Errorf("cost is not linear: one ctx.Err per key read the clock %d times", n)
			}
			return nil
		})
		if t.Log(acquired, "acquisitions"); err != nil || acquired > 2*len(keys) {
			t.Errorf("cost is not linear: %d acquisitions for %d keys, error %v", acquired, len(keys), err)
		}
	})
}

func TestLongTTLDoesNotDelayErrNoQuorum(t *testing.T) {
	servers, nodes := startServers(t, 1)
	l := onServers(t, nodes, Config{DurableNodes: true, TTL: 24 * time.Hour, MaxTTL: 24 * time.Hour})
	wait(t, l).Release(t.Context())
	if err := servers[0].Stop(); err != nil {
		t.Fatal(err)
	}
	defer servers[0].Cont()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	if _, err := l.TryAcquire(ctx, "k"); !errors.Is(err, ErrNoQuorum) {
		t.Errorf("wrong cause: got %v, want ErrNoQuorum", err)
	}
}

func TestAcquireAllNamesKeyItWaitedForLast(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(1)
		mem[0].Put("a", "busy", 10*time.Millisecond)
		l := newLocker(t, nodes, Config{Trace: &Trace{Acquired: func(e AcquireEvent) {
			if e.Key == "a" {
				slow(mem, time.Second)
			}
		}}})
		ctx, cancel := context.WithTimeout(t.Context(), 400*time.Millisecond)
		defer cancel()
		_, err := l.AcquireAll(ctx, []string{"a", "b"})
		if failure, ok := errors.AsType[*AttemptError](err); !ok || failure.Key != "b" || errors.Is(err, ErrHeld) {
			t.Errorf("got %v, want a timeout on b", err)
		}
	})
}

func TestLeasesEndBeforeTheirReleasesAreSent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(3)
		l := newLocker(t, nodes, Config{})
		keys := numberedKeys(4 * batchSize)
		idle, err := l.AcquireAll(t.Context(), keys[:2*batchSize])
		if err != nil {
			t.Fatal(err)
		}
		err = l.DoAll(t.Context(), keys[2*batchSize:], func(context.Context, Leases) error {
			slow(mem, 100*time.Millisecond)
			time.AfterFunc(time.Millisecond, func() { l.Close(t.Context()) })
			time.AfterFunc(2*time.Millisecond, func() {
				if idle[keys[len(idle)-1]].Remaining() > 0 {
					t.Error("Close has not ended the last lease")
				}
			})
			return nil
		})
		if err != nil {
			t.Errorf("the function returned before Close, but DoAll returned %.100v", err)
		}
	})
}

func TestRenewalsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(1)
		l := newLocker(t, nodes, Config{})
		before := runtime.NumGoroutine()
		err := l.DoAll(t.Context(), numberedKeys(6000), func(ctx context.Context, _ Leases) error {
			slow(mem, 200*time.Millisecond)
			time.Sleep(3400 * time.Millisecond)
			if n := runtime.NumGoroutine() - before; n < 1000 || n > 4500 {
				t.Errorf("%d goroutines are renewing, want about 4096", n)
			}
			slow(mem, 0)
			time.Sleep(7 * time.Second)
			return ctx.Err()
		})
		if err != nil {
			t.Errorf("%.200v", err)
		}
	})
}
