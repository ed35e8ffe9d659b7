package redlock_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/bubble"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlocktest"
)

var items = []string{"pen", "book", "lamp"}

// timeoutContext returns a context that times out after d. Without a timeout, a blocked
// call would hang the test, because renewals keep synctest from detecting a
// deadlock.
func timeoutContext(t *testing.T, d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	t.Cleanup(cancel)
	return ctx
}

func TestAcquireAllTakesOneRoundTripForFreeKeys(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		nodes := redlocktest.NewNodes(3)
		const trip = 50 * time.Millisecond
		for _, n := range nodes {
			n.Slow(trip)
		}
		locker := nodes.Locker(t, redlock.Config{Fenced: true})
		if _, err := locker.Inspect(t.Context(), "connected"); err != nil {
			t.Fatal(err)
		}
		for name, acquire := range map[string]func(context.Context, []string) (redlock.Leases, error){
			"AcquireAll": locker.AcquireAll, "TryAcquireAll": locker.TryAcquireAll,
		} {
			began := time.Now()
			leases, err := acquire(t.Context(), append(items, items...))
			if err != nil {
				t.Fatalf("%s: %v", name, err)
			}
			if took := time.Since(began); took != trip {
				t.Errorf("%s took %v, want %v", name, took, trip)
			}
			for _, item := range items {
				if leases[item].Fence() == 0 || leases[item].Key() != item {
					t.Errorf("%s: key %s has lease %v with fencing token %d, want a fenced lease on that key", name, item, leases[item], leases[item].Fence())
				}
			}
			began = time.Now()
			if err := leases.Release(t.Context()); err != nil || time.Since(began) != trip {
				t.Errorf("%s: Release took %v: %v", name, time.Since(began), err)
			}
		}
	})
}

func TestAcquireAllIsAllOrNothing(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		nodes := redlocktest.NewNodes(3)
		mine, theirs := nodes.Locker(t, redlock.Config{}), nodes.Locker(t, redlock.Config{})
		taken, err := theirs.TryAcquire(t.Context(), "lamp")
		if err != nil {
			t.Fatal(err)
		}
		taken.KeepAlive()
		leases, err := mine.TryAcquireAll(t.Context(), items)
		var why *redlock.AttemptError
		if !errors.Is(err, redlock.ErrHeld) || !errors.As(err, &why) || why.Key != "lamp" || leases != nil {
			t.Errorf("TryAcquireAll = %v, %v, want nil and ErrHeld for lamp", leases, err)
		}
		if leases, err = mine.AcquireAll(timeoutContext(t, time.Minute), items); !errors.Is(err, redlock.ErrHeld) || !errors.Is(err, context.DeadlineExceeded) || leases != nil {
			t.Errorf("AcquireAll = %v, %v, want nil and ErrHeld with DeadlineExceeded", leases, err)
		}
		for _, free := range []string{"pen", "book"} {
			if lease, err := theirs.TryAcquire(t.Context(), free); err != nil {
				t.Errorf("%s is not free: %v", free, err)
			} else if err := lease.Release(t.Context()); err != nil {
				t.Error(err)
			}
		}
		time.AfterFunc(time.Minute, func() { taken.Release(context.Background()) })
		if leases, err = mine.AcquireAll(timeoutContext(t, time.Hour), items); err != nil {
			t.Fatal(err)
		}
		for item, lease := range leases {
			if lease.Remaining() < time.Second {
				t.Errorf("%s has %v left, want at least 1s", item, lease.Remaining())
			}
		}
	})
}

// Callers on three Lockers lock random subsets of five keys in random order.
// All must finish, and no key may have two holders.
func TestDoAllWithOverlappingKeysDoesNotDeadlock(t *testing.T) {
	for seed := range uint64(20) {
		bubble.Test(t, func(t *testing.T) {
			dice := rand.New(rand.NewPCG(seed, 0))
			nodes := redlocktest.NewNodes(3)
			ctx := timeoutContext(t, 10*time.Minute)
			var mu sync.Mutex
			holders := map[string]int{}
			var all sync.WaitGroup
			for range 3 {
				locker := nodes.Locker(t, redlock.Config{TTL: time.Second})
				for range 4 {
					var wants [][]string
					for range 5 {
						set := strings.Split("abcde", "")
						dice.Shuffle(5, func(i, j int) { set[i], set[j] = set[j], set[i] })
						wants = append(wants, set[:1+dice.IntN(4)])
					}
					all.Go(func() {
						for _, set := range wants {
							err := locker.DoAll(ctx, set, func(ctx context.Context, _ redlock.Leases) error {
								change := func(by int) {
									mu.Lock()
									defer mu.Unlock()
									for _, key := range set {
										holders[key] += by
										if holders[key] > 1 {
											t.Errorf("seed %d: key %s has two holders", seed, key)
										}
									}
								}
								change(1)
								time.Sleep(20 * time.Millisecond)
								change(-1)
								return nil
							})
							if err != nil {
								t.Errorf("seed %d: %v: %v", seed, set, err)
								return
							}
						}
					})
				}
			}
			all.Wait()
		})
	}
}

func TestDoAllCancelsContextWhenOneLeaseIsLost(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		nodes := redlocktest.NewNodes(3)
		locker := nodes.Locker(t, redlock.Config{})
		err := locker.DoAll(t.Context(), items, func(ctx context.Context, leases redlock.Leases) error {
			time.Sleep(time.Minute) // long enough to require renewals
			own := leases.Context()
			if ctx.Err() != nil || own.Err() != nil {
				t.Errorf("after a minute: got context causes %v and %v, want nil", context.Cause(ctx), context.Cause(own))
			}
			nodes.Lose("lamp")
			<-ctx.Done()
			<-own.Done()
			if !errors.Is(context.Cause(own), redlock.ErrLost) {
				t.Errorf("Leases.Context has cause %v, want ErrLost", context.Cause(own))
			}
			if leases["pen"].Remaining() == 0 {
				t.Error("losing lamp also ended the lease on pen")
			}
			return context.Cause(ctx)
		})
		if !errors.Is(err, redlock.ErrLost) {
			t.Errorf("DoAll: got %v, want ErrLost", err)
		}
		if leases, err := locker.TryAcquireAll(t.Context(), items); err != nil {
			t.Errorf("TryAcquireAll after DoAll: %v", err)
		} else if err := leases.Release(t.Context()); err != nil {
			t.Error(err)
		} else if ctx := leases.Context(); !errors.Is(context.Cause(ctx), redlock.ErrReleased) || ctx.Err() == nil {
			t.Errorf("after Release: got context cause %v, want ErrReleased", context.Cause(ctx))
		}
	})
}

// After a system suspend, the context's Err method immediately reports the
// expiry of any enclosing lease, even if the innermost one is still valid.
func TestContextErrDetectsExpiredOuterLease(t *testing.T) {
	type work = func(context.Context, *redlock.Lease) error
	for name, do := range map[string]func(ctx context.Context, l *redlock.Locker, then work) error{
		"DoAll": func(ctx context.Context, l *redlock.Locker, then work) error {
			return l.DoAll(ctx, []string{"a", "b"}, func(ctx context.Context, leases redlock.Leases) error { return then(ctx, leases["b"]) })
		},
		"Do in Do": func(ctx context.Context, l *redlock.Locker, then work) error {
			return l.Do(ctx, "a", func(ctx context.Context, _ *redlock.Lease) error { return l.Do(ctx, "b", then) })
		},
	} {
		bubble.Test(t, func(t *testing.T) {
			clk := redlock.NewClock(1)
			l := redlocktest.NewNodes(3).Locker(t, redlock.Config{MaxTTL: time.Hour, Clock: clk})
			err := do(t.Context(), l, func(ctx context.Context, inner *redlock.Lease) error {
				if err := inner.Extend(ctx, time.Hour); err != nil {
					t.Error(err)
				}
				clk.Suspend(time.Minute)
				if ctx.Err() == nil || inner.Remaining() == 0 {
					t.Errorf("%s: got context error %v and %v left on the inner lease, want an error and a valid inner lease", name, ctx.Err(), inner.Remaining())
				}
				return nil
			})
			if !errors.Is(err, redlock.ErrLost) {
				t.Errorf("%s: got %v, want ErrLost", name, err)
			}
		})
	}
}

func TestAcquireAllReacquiresKeyLostWhileWaiting(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		nodes := redlocktest.NewNodes(3)
		mine, theirs := nodes.Locker(t, redlock.Config{}), nodes.Locker(t, redlock.Config{})
		taken, err := theirs.TryAcquire(t.Context(), "pen")
		if err != nil {
			t.Fatal(err)
		}
		taken.KeepAlive()
		time.AfterFunc(time.Minute, func() { nodes.Lose("book") })
		time.AfterFunc(2*time.Minute, func() { taken.Release(context.Background()) })
		leases, err := mine.AcquireAll(timeoutContext(t, time.Hour), items)
		if err != nil {
			t.Fatal(err)
		}
		if err := leases.Release(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

func TestMultiKeyCallsRejectInvalidUse(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		locker := redlocktest.New(t)
		for _, keys := range [][]string{nil, {}, {"pen", ""}, {"pen", strings.Repeat("x", 2000)}} {
			_, tried := locker.TryAcquireAll(t.Context(), keys)
			_, waited := locker.AcquireAll(t.Context(), keys)
			did := locker.DoAll(t.Context(), keys, func(context.Context, redlock.Leases) error { t.Error("function ran despite invalid keys"); return nil })
			for _, err := range []error{tried, waited, did} {
				if !errors.Is(err, redlock.ErrInvalid) {
					t.Errorf("%.20q: %v", keys, err)
				}
			}
		}
		if err := locker.DoAll(t.Context(), items, nil); !errors.Is(err, redlock.ErrInvalid) {
			t.Errorf("DoAll with a nil function: got %v, want ErrInvalid", err)
		}
		var none redlock.Leases
		if err := none.Release(t.Context()); !errors.Is(err, redlock.ErrInvalid) {
			t.Errorf("Release of nil Leases: got %v, want ErrInvalid", err)
		}
		if none.Context().Err() == nil {
			t.Error("context of nil Leases is not done")
		}
		err := locker.DoAll(t.Context(), items, func(ctx context.Context, _ redlock.Leases) error {
			_, err := locker.AcquireAll(ctx, []string{"chair", "lamp"})
			return err
		})
		if !errors.Is(err, redlock.ErrHeld) {
			t.Errorf("re-entrant AcquireAll: got %v, want ErrHeld", err)
		}
	})
}

// The caller may recover from a hook's panic, so no key may remain locked.
func TestAcquireAllReleasesKeysWhenHookPanics(t *testing.T) {
	for name, acquire := range map[string]func(*redlock.Locker, context.Context, []string) (redlock.Leases, error){
		"TryAcquireAll": (*redlock.Locker).TryAcquireAll, "AcquireAll": (*redlock.Locker).AcquireAll,
	} {
		for _, held := range []bool{false, true} { // whether another client holds the last key in sorted order
			bubble.Test(t, func(t *testing.T) {
				nodes := redlocktest.NewNodes(3)
				other := nodes.Locker(t, redlock.Config{})
				if held {
					if _, err := other.TryAcquire(t.Context(), "pen"); err != nil {
						t.Fatal(err)
					}
				}
				hook := func(e redlock.AcquireEvent) {
					if (e.Err != nil) == held {
						panic("the hook is broken")
					}
				}
				l := nodes.Locker(t, redlock.Config{Trace: &redlock.Trace{Acquired: hook}})
				func() {
					defer func() {
						if recover() == nil {
							t.Errorf("%s: panic did not reach the caller", name)
						}
					}()
					ctx, cancel := context.WithTimeout(t.Context(), time.Second)
					defer cancel()
					acquire(l, ctx, items)
				}()
				synctest.Wait()
				for _, key := range []string{"book", "lamp"} {
					if _, err := other.TryAcquire(t.Context(), key); err != nil {
						t.Errorf("%s, held=%t: TryAcquire after the panic: %v", name, held, err)
					}
				}
			})
		}
	}
}

// Time spent waiting for keys does not count toward MaxHold.
func TestMaxHoldStartsWhenAllKeysAreHeld(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		nodes := redlocktest.NewNodes(3)
		l, other := nodes.Locker(t, redlock.Config{MaxHold: 10 * time.Second, TTL: 3 * time.Second}), nodes.Locker(t, redlock.Config{})
		busy, err := other.TryAcquire(t.Context(), "pen") // sorts last, so DoAll holds the other keys while it waits
		if err != nil {
			t.Fatal(err)
		}
		busy.KeepAlive()
		time.AfterFunc(time.Minute, func() { busy.Release(t.Context()) })
		if err := l.DoAll(t.Context(), items, func(ctx context.Context, _ redlock.Leases) error {
			time.Sleep(9 * time.Second)
			return ctx.Err()
		}); err != nil {
			t.Error(err)
		}
		var began time.Time
		err = l.DoAll(t.Context(), items, func(ctx context.Context, _ redlock.Leases) error {
			began = time.Now()
			<-ctx.Done()
			return nil
		})
		if took := time.Since(began); !errors.Is(err, redlock.ErrLost) || took < 10*time.Second || took > 13*time.Second {
			t.Errorf("after %v: %v", took, err)
		}
	})
}

func TestAcquireAllTimeoutReportsOutage(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		nodes := redlocktest.NewNodes(3)
		l := nodes.Locker(t, redlock.Config{})
		nodes[0].Slow(time.Hour)
		nodes[1].Slow(time.Hour)
		ctx, cancel := context.WithTimeout(t.Context(), 800*time.Millisecond)
		defer cancel()
		if _, err := l.AcquireAll(ctx, items); !errors.Is(err, redlock.ErrNoQuorum) || !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v, want ErrNoQuorum and DeadlineExceeded", err)
		}
		nodes[0].Slow(0)
		nodes[1].Slow(0)
	})
}

// While a node is down, a split vote is ErrNoQuorum. That must be forgotten once its key is acquired.
func TestTryAcquireAllNamesKeyThatSplitLast(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem := nearbyNodes(3)
		l := connect(t, redlock.Config{}, mem...)
		defer mem[2].Stop()()
		mem[0].Put("a", "other", 2*nearby)
		mem[0].Put("b", "other", time.Hour)
		_, err := l.TryAcquireAll(t.Context(), []string{"a", "b"})
		if failure, ok := errors.AsType[*redlock.AttemptError](err); !ok || failure.Key != "b" {
			t.Errorf("got %v, want a failure for b", err)
		}
	})
}

// The panic must occur on the caller's goroutine, where it can be recovered.
func TestLeasesReleasePropagatesHookPanic(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l := redlocktest.NewNodes(3).Locker(t, redlock.Config{Trace: &redlock.Trace{Released: func(redlock.ReleaseEvent) { panic("broken") }}})
		leases, err := l.TryAcquireAll(t.Context(), items)
		if err != nil {
			t.Fatal(err)
		}
		defer func() {
			if recover() == nil {
				t.Error("panic did not reach the caller")
			}
		}()
		leases.Release(t.Context())
	})
}

// The calls share one try for each key, so a retry can run out of time before its own try.
func TestConcurrentTryAcquireAllReportsHeldKeyOnDistantNodes(t *testing.T) {
	for lag, ttl := range map[time.Duration]time.Duration{100 * time.Millisecond: 0, 10 * time.Millisecond: time.Second} {
		bubble.Test(t, func(t *testing.T) {
			mem := nearbyNodes(3)
			for _, n := range mem {
				slowDown(n, lag)
				n.Put("z", "other", time.Hour)
			}
			l := connect(t, redlock.Config{TTL: ttl}, mem...)
			var loops sync.WaitGroup
			for i := range 8 {
				loops.Go(func() {
					for range 25 {
						time.Sleep(time.Duration(i+1) * lag / 7)
						_, err := l.TryAcquireAll(t.Context(), []string{fmt.Sprint("k", i), "z"})
						if !errors.Is(err, redlock.ErrHeld) || errors.Is(err, redlock.ErrNoQuorum) {
							t.Errorf("lag %v: got %v, want ErrHeld", lag, err)
						}
					}
				})
			}
			loops.Wait()
		})
	}
}
