package redlock_test

import (
	"context"
	"errors"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlocktest"
)

var items = []string{"pen", "book", "lamp"}

// within is a context that ends after d, or a bubble in which leases are renewed would
// never come to its end.
func within(t *testing.T, d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	t.Cleanup(cancel)
	return ctx
}

func TestSeveralFreeKeysTakeOneRoundTrip(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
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
					t.Errorf("%s: %s has %v with the fence %d", name, item, leases[item], leases[item].Fence())
				}
			}
			began = time.Now()
			if err := leases.Release(t.Context()); err != nil || time.Since(began) != trip {
				t.Errorf("%s: Release took %v: %v", name, time.Since(began), err)
			}
		}
	})
}

func TestSeveralAreHadAllOrNone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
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
			t.Errorf("TryAcquireAll returns %v, %v", leases, err)
		}
		if leases, err = mine.AcquireAll(within(t, time.Minute), items); !errors.Is(err, redlock.ErrHeld) || !errors.Is(err, context.DeadlineExceeded) || leases != nil {
			t.Errorf("AcquireAll returns %v, %v", leases, err)
		}
		for _, free := range []string{"pen", "book"} {
			if lease, err := theirs.TryAcquire(t.Context(), free); err != nil {
				t.Errorf("%s is not free: %v", free, err)
			} else if err := lease.Release(t.Context()); err != nil {
				t.Error(err)
			}
		}
		time.AfterFunc(time.Minute, func() { taken.Release(context.Background()) })
		if leases, err = mine.AcquireAll(within(t, time.Hour), items); err != nil {
			t.Fatal(err)
		}
		for item, lease := range leases {
			if lease.Remaining() < time.Second {
				t.Errorf("%s is held for %v", item, lease.Remaining())
			}
		}
	})
}

// Those who want several of five keys, in any order, in three processes, and those who
// want one: all come through, and no two have a key.
func TestOverlappingSetsComeThrough(t *testing.T) {
	for seed := range uint64(20) {
		synctest.Test(t, func(t *testing.T) {
			dice := rand.New(rand.NewPCG(seed, 0))
			nodes := redlocktest.NewNodes(3)
			ctx := within(t, 10*time.Minute)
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
										if holders[key] += by; holders[key] > 1 {
											t.Errorf("seed %d: two hold %s", seed, key)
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

func TestOneLossEndsTheContextOfAll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := redlocktest.NewNodes(3)
		locker := nodes.Locker(t, redlock.Config{})
		err := locker.DoAll(t.Context(), items, func(ctx context.Context, leases redlock.Leases) error {
			time.Sleep(time.Minute) // they are renewed
			own := leases.Context()
			if ctx.Err() != nil || own.Err() != nil {
				t.Errorf("after a minute the contexts say %v and %v", context.Cause(ctx), context.Cause(own))
			}
			nodes.Lose("lamp")
			<-ctx.Done()
			<-own.Done()
			if !errors.Is(context.Cause(own), redlock.ErrLost) {
				t.Errorf("the leases' own context says %v", context.Cause(own))
			}
			if leases["pen"].Remaining() == 0 {
				t.Error("the pen is lost as well")
			}
			return context.Cause(ctx)
		})
		if !errors.Is(err, redlock.ErrLost) {
			t.Errorf("DoAll says %v", err)
		}
		if leases, err := locker.TryAcquireAll(t.Context(), items); err != nil {
			t.Errorf("afterwards: %v", err)
		} else if err := leases.Release(t.Context()); err != nil {
			t.Error(err)
		} else if ctx := leases.Context(); !errors.Is(context.Cause(ctx), redlock.ErrReleased) || ctx.Err() == nil {
			t.Errorf("after their release the context says %v", context.Cause(ctx))
		}
	})
}

// Who looks at the Err of a context learns at once, after the machine was suspended, that any
// of the leases around him has ended, also if the innermost has not.
func TestTheEndOfAnOuterLeaseShowsAtOnce(t *testing.T) {
	type work = func(context.Context, *redlock.Lease) error
	for name, do := range map[string]func(ctx context.Context, l *redlock.Locker, then work) error{
		"DoAll": func(ctx context.Context, l *redlock.Locker, then work) error {
			return l.DoAll(ctx, []string{"a", "b"}, func(ctx context.Context, leases redlock.Leases) error { return then(ctx, leases["b"]) })
		},
		"Do in Do": func(ctx context.Context, l *redlock.Locker, then work) error {
			return l.Do(ctx, "a", func(ctx context.Context, _ *redlock.Lease) error { return l.Do(ctx, "b", then) })
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			clk := clock.NewSkewed(1)
			l := redlocktest.NewNodes(3).Locker(t, redlock.Config{MaxTTL: time.Hour, Clock: clk})
			err := do(t.Context(), l, func(ctx context.Context, inner *redlock.Lease) error {
				if err := inner.Extend(ctx, time.Hour); err != nil {
					t.Error(err)
				}
				clk.Suspend(time.Minute)
				if ctx.Err() == nil || inner.Remaining() == 0 {
					t.Errorf("%s: the context says %v, and %v of the inner lease are left", name, ctx.Err(), inner.Remaining())
				}
				return nil
			})
			if !errors.Is(err, redlock.ErrLost) {
				t.Errorf("%s says %v", name, err)
			}
		})
	}
}

// What was held while another was waited for may be lost meanwhile.
func TestWhatIsLostWhileAnotherIsAwaitedIsHadAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := redlocktest.NewNodes(3)
		mine, theirs := nodes.Locker(t, redlock.Config{}), nodes.Locker(t, redlock.Config{})
		taken, err := theirs.TryAcquire(t.Context(), "pen")
		if err != nil {
			t.Fatal(err)
		}
		taken.KeepAlive()
		time.AfterFunc(time.Minute, func() { nodes.Lose("book") })
		time.AfterFunc(2*time.Minute, func() { taken.Release(context.Background()) })
		leases, err := mine.AcquireAll(within(t, time.Hour), items)
		if err != nil {
			t.Fatal(err)
		}
		if err := leases.Release(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

func TestSeveralKeysThatCannotBeLocked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		locker := redlocktest.New(t)
		for _, keys := range [][]string{nil, {}, {"pen", ""}, {"pen", strings.Repeat("x", 2000)}} {
			_, tried := locker.TryAcquireAll(t.Context(), keys)
			_, waited := locker.AcquireAll(t.Context(), keys)
			did := locker.DoAll(t.Context(), keys, func(context.Context, redlock.Leases) error { t.Error("it runs"); return nil })
			for _, err := range []error{tried, waited, did} {
				if !errors.Is(err, redlock.ErrInvalid) {
					t.Errorf("%.20q: %v", keys, err)
				}
			}
		}
		if err := locker.DoAll(t.Context(), items, nil); !errors.Is(err, redlock.ErrInvalid) {
			t.Errorf("without a function it says %v", err)
		}
		var none redlock.Leases
		if err := none.Release(t.Context()); !errors.Is(err, redlock.ErrInvalid) {
			t.Errorf("Release of none says %v", err)
		}
		if none.Context().Err() == nil {
			t.Error("the context of none has not ended")
		}
		err := locker.DoAll(t.Context(), items, func(ctx context.Context, _ redlock.Leases) error {
			_, err := locker.AcquireAll(ctx, []string{"chair", "lamp"})
			return err
		})
		if !errors.Is(err, redlock.ErrHeld) {
			t.Errorf("who holds one of them already is told %v", err)
		}
	})
}

// A hook that panics is the caller's affair, who may recover: no lock stays held.
func TestAHookThatPanicsLeavesNoneOfSeveralLocks(t *testing.T) {
	for name, acquire := range map[string]func(*redlock.Locker, context.Context, []string) (redlock.Leases, error){
		"TryAcquireAll": (*redlock.Locker).TryAcquireAll, "AcquireAll": (*redlock.Locker).AcquireAll,
	} {
		for _, held := range []bool{false, true} { // the last key, by another
			synctest.Test(t, func(t *testing.T) {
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
							t.Errorf("%s: nobody has heard of the panic", name)
						}
					}()
					ctx, cancel := context.WithTimeout(t.Context(), time.Second)
					defer cancel()
					acquire(l, ctx, items)
				}()
				synctest.Wait()
				for _, key := range []string{"book", "lamp"} {
					if _, err := other.TryAcquire(t.Context(), key); err != nil {
						t.Errorf("%s, held=%t: afterwards %v", name, held, err)
					}
				}
			})
		}
	}
}

// The time that passes until all keys are there is not the work's.
func TestMaxHoldCountsFromWhenAllAreHeld(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := redlocktest.NewNodes(3)
		l, other := nodes.Locker(t, redlock.Config{MaxHold: 10 * time.Second, TTL: 3 * time.Second}), nodes.Locker(t, redlock.Config{})
		busy, err := other.TryAcquire(t.Context(), items[1])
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
		began := time.Now()
		err = l.DoAll(t.Context(), items, func(ctx context.Context, _ redlock.Leases) error { <-ctx.Done(); return nil })
		if took := time.Since(began); !errors.Is(err, redlock.ErrLost) || took < 10*time.Second || took > 13*time.Second {
			t.Errorf("after %v: %v", took, err)
		}
	})
}

// Whoever waits for several keys in an outage is told of it like one who waits for one.
func TestWhyNoneOfSeveralWereHadIsSaid(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := redlocktest.NewNodes(3)
		l := nodes.Locker(t, redlock.Config{})
		nodes[0].Slow(time.Hour)
		nodes[1].Slow(time.Hour)
		ctx, cancel := context.WithTimeout(t.Context(), 800*time.Millisecond)
		defer cancel()
		if _, err := l.AcquireAll(ctx, items); !errors.Is(err, redlock.ErrNoQuorum) || !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("it says %v", err)
		}
		nodes[0].Slow(0)
		nodes[1].Slow(0)
	})
}

// A hook that panics in a release does so in its caller, who may recover.
func TestAHookThatPanicsInAReleaseIsTheCallers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := redlocktest.NewNodes(3).Locker(t, redlock.Config{Trace: &redlock.Trace{Released: func(redlock.ReleaseEvent) { panic("broken") }}})
		leases, err := l.TryAcquireAll(t.Context(), items)
		if err != nil {
			t.Fatal(err)
		}
		defer func() {
			if recover() == nil {
				t.Error("nobody has heard of the panic")
			}
		}()
		leases.Release(t.Context())
	})
}
