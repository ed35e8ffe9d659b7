package redlock_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/bubble"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlocktest"
)

func TestStartupRecipeLogsFailedNode(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var logged strings.Builder
		defer log.SetOutput(log.Writer())
		log.SetOutput(&logged)
		nodes := redlocktest.NewNodes(3)
		nodes[1].Down()
		if err := checkNodes(t.Context(), nodes.Locker(t, redlock.Config{})); err != nil || !strings.Contains(logged.String(), "problem: node2") {
			t.Errorf("got %v and log %q, want a problem with node2", err, &logged)
		}
	})
}

func TestErrorRecipeDistinguishesWorkFromLock(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		locker := redlocktest.New(t)
		var inner error
		outer := locker.Do(t.Context(), "k", func(ctx context.Context, _ *redlock.Lease) error {
			inner = locker.TryDo(ctx, "k", func(context.Context, *redlock.Lease) error { return nil })
			return inner
		})
		if !strings.HasPrefix(outcome(inner), "not started: lock is held") || outcome(outer) != "work failed" {
			t.Errorf("got %q for the inner call and %q for the outer one", outcome(inner), outcome(outer))
		}
	})
}

func TestInspectRecipeDistinguishesFreeHeldAndUnknown(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		nodes := redlocktest.NewNodes(3)
		locker := nodes.Locker(t, redlock.Config{})
		if locked, err := isLocked(t.Context(), locker, "k"); locked || err != nil {
			t.Errorf("free key: got %v, %v", locked, err)
		}
		if _, err := nodes.Locker(t, redlock.Config{}).Acquire(t.Context(), "k"); err != nil {
			t.Fatal(err)
		}
		if locked, err := isLocked(t.Context(), locker, "k"); !locked || err != nil {
			t.Errorf("held key: got %v, %v", locked, err)
		}
		nodes[0].Down()
		nodes[1].Down()
		if _, err := isLocked(t.Context(), locker, "k"); !errors.Is(err, redlock.ErrNoQuorum) {
			t.Errorf("two nodes down: got %v, want ErrNoQuorum", err)
		}
	})
}

func TestOrderRecipeHoldsBothKeys(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		nodes := redlocktest.NewNodes(3)
		other, held := nodes.Locker(t, redlock.Config{}), 0
		err := placeOrder(t.Context(), nodes.Locker(t, redlock.Config{}), func(ctx context.Context, leases redlock.Leases) error {
			for key := range leases {
				if _, err := other.TryAcquire(ctx, key); errors.Is(err, redlock.ErrHeld) {
					held++
				}
			}
			return nil
		})
		if held != 2 || err != nil {
			t.Errorf("got %d held keys, %v; want 2", held, err)
		}
	})
}

type memory struct{ sync.Map }

func (m *memory) Get(_ context.Context, key string) (string, bool) {
	v, found := m.Load(key)
	text, _ := v.(string)
	return text, found
}

func (m *memory) Set(_ context.Context, key, value string) { m.Store(key, value) }

func TestCacheRecipeBuildsValueOnce(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		nodes := redlocktest.NewNodes(3)
		var c memory
		var builds atomic.Int32
		var all sync.WaitGroup
		for range 10 {
			locker := nodes.Locker(t, redlock.Config{})
			all.Go(func() {
				value, err := getOrBuild(t.Context(), locker, &c, "front page", func(context.Context) (string, error) {
					builds.Add(1)
					time.Sleep(time.Second)
					return "news", nil
				})
				if value != "news" || err != nil {
					t.Errorf("%q, %v", value, err)
				}
			})
		}
		all.Wait()
		if builds.Load() != 1 {
			t.Errorf("value was built %d times, want 1", builds.Load())
		}
	})
}

func TestCacheRecipeLimitsOnlyTheWait(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		locker := redlocktest.New(t)
		var c memory
		build := func(ctx context.Context) (string, error) {
			time.Sleep(time.Minute)
			return "news", ctx.Err()
		}
		var builder sync.WaitGroup
		defer builder.Wait()
		builder.Go(func() {
			if _, err := getOrBuild(t.Context(), locker, &c, "k", build); err != nil {
				t.Error(err)
			}
		})
		synctest.Wait()
		if _, err := getOrBuild(t.Context(), locker, &c, "k", build); !errors.Is(err, redlock.ErrHeld) || redlock.Ran(err) {
			t.Errorf("got %v, want ErrHeld without a second build", err)
		}
	})
}

// outages are the faults through which the cache recipe must serve a miss.
var outages = map[string]func(*redlocktest.Node){
	"down": (*redlocktest.Node).Down,
	"hung": func(n *redlocktest.Node) { n.Slow(time.Minute) },
}

// cacheLocker returns one node and a BestEffort Locker that is connected to it.
func cacheLocker(t *testing.T) (redlocktest.Nodes, *redlock.Locker) {
	t.Helper()
	nodes := redlocktest.NewNodes(1)
	locker := nodes.Locker(t, redlock.Config{BestEffort: true})
	if err := locker.Ready(t.Context()); err != nil {
		t.Fatal(err)
	}
	return nodes, locker
}

func TestCacheRecipeServesMissesPromptlyInOutage(t *testing.T) {
	for name, fail := range outages {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				nodes, locker := cacheLocker(t)
				fail(nodes[0])
				var callers sync.WaitGroup
				for range 50 {
					callers.Go(func() {
						var c memory // empty, so that every call is a miss
						start := time.Now()
						value, err := getOrBuild(t.Context(), locker, &c, "k", func(context.Context) (string, error) { return "news", nil })
						if took := time.Since(start); value != "news" || err != nil || took > 250*time.Millisecond {
							t.Errorf("got %q, %v after %v; want the value within 250ms", value, err, took)
						}
						if _, found := c.Get(t.Context(), "k"); !found {
							t.Error("the value was not cached")
						}
					})
					time.Sleep(100 * time.Millisecond)
				}
				callers.Wait()
			})
		})
	}
}

func TestCacheRecipeReturnsResultOfOneBuild(t *testing.T) {
	for _, lock := range []string{"kept", "lost", "unavailable"} {
		// A build that takes a lock of its own can fail with the lock's errors.
		for _, want := range []error{nil, errors.New("no news"), redlock.ErrHeld, redlock.ErrNoQuorum, redlock.ErrLost} {
			t.Run(fmt.Sprint(lock, "/", want), func(t *testing.T) {
				bubble.Test(t, func(t *testing.T) {
					var lost atomic.Bool
					trace := &redlock.Trace{Lost: func(redlock.LostEvent) { lost.Store(true) }}
					nodes := redlocktest.NewNodes(1)
					if lock == "unavailable" {
						nodes[0].Down()
					}
					locker := nodes.Locker(t, redlock.Config{BestEffort: true, Trace: trace})
					var c memory
					builds := 0
					value, err := getOrBuild(t.Context(), locker, &c, "k", func(ctx context.Context) (string, error) {
						builds++
						if lock == "lost" {
							nodes.Lose("build:k")
						}
						time.Sleep(time.Minute)
						if ctx.Err() != nil {
							return "", ctx.Err()
						}
						return "news", want
					})
					if lost.Load() != (lock == "lost") {
						t.Fatalf("lock was lost: %v", lost.Load())
					}
					if !errors.Is(err, want) || builds != 1 {
						t.Errorf("got %v after %d builds, want %v after one", err, builds, want)
					}
					if want == nil && value != "news" {
						t.Errorf("got %q, want the built value", value)
					}
					if _, cached := c.Get(t.Context(), "k"); cached != (want == nil) {
						t.Errorf("value was cached: %v", cached)
					}
				})
			})
		}
	}
}

func TestCacheRecipeBuildsForWaiterInOutageUnlessCanceled(t *testing.T) {
	for name, fail := range outages {
		for timeout, want := range map[time.Duration]error{0: context.DeadlineExceeded, 4500 * time.Millisecond: context.DeadlineExceeded, time.Minute: nil} {
			t.Run(fmt.Sprint(name, "/", timeout), func(t *testing.T) {
				bubble.Test(t, func(t *testing.T) {
					nodes, locker := cacheLocker(t)
					if _, err := nodes.Locker(t, redlock.Config{BestEffort: true}).Acquire(t.Context(), "build:k"); err != nil {
						t.Fatal(err)
					}
					outage := time.AfterFunc(time.Second, func() { fail(nodes[0]) })
					defer outage.Stop()
					ctx, cancel := context.WithTimeout(t.Context(), timeout)
					defer cancel()
					built := false
					_, err := getOrBuild(ctx, locker, &memory{}, "k", func(context.Context) (string, error) {
						built = true
						return "news", nil
					})
					if !errors.Is(err, want) || built != (want == nil) {
						t.Errorf("got %v, built: %v; want %v", err, built, want)
					}
				})
			})
		}
	}
}

func TestRedeliveredJobDoesNotOverlap(t *testing.T) {
	for deliveries := 1; deliveries <= 4; deliveries++ {
		bubble.Test(t, func(t *testing.T) {
			nodes, cfg := redlocktest.NewNodes(3), redlock.Config{Fenced: true}
			first, err := nodes.Locker(t, cfg).Acquire(t.Context(), "job")
			token := handOver(t, first, err)
			var busy sync.Mutex
			var workers sync.WaitGroup
			last := first.Fence() - 1
			for range deliveries {
				locker := nodes.Locker(t, cfg)
				workers.Go(func() {
					err := takeOverJob(t.Context(), locker, "job", token, func(ctx context.Context, lease *redlock.Lease) error {
						if !busy.TryLock() {
							return errors.New("two workers overlap")
						}
						defer busy.Unlock()
						if lease.Fence() <= last {
							t.Errorf("got fencing token %d, want more than %d", lease.Fence(), last)
						}
						last = lease.Fence()
						time.Sleep(15 * time.Second)
						return ctx.Err()
					})
					if err != nil {
						t.Error(err)
					}
				})
			}
			workers.Wait()
			if deliveries == 1 && last != first.Fence() {
				t.Errorf("single worker got fencing token %d, want %d", last, first.Fence())
			}
		})
	}
}

// Adding a node set moves each process through three configurations: old sets,
// both, and new sets. Locks must stay exclusive while two consecutive
// configurations run side by side.
func TestShardingRecipeStaysExclusiveWhileAddingSet(t *testing.T) {
	for name, kinds := range map[string][2]bool{"old and transitional": {true, false}, "transitional and new": {false, true}} {
		bubble.Test(t, func(t *testing.T) {
			a, b, c := redlocktest.NewNodes(3), redlocktest.NewNodes(3), redlocktest.NewNodes(3)
			var all sync.WaitGroup
			var inside [20]atomic.Int32
			moved := 0
			for process := range 4 {
				before := map[string]*redlock.Locker{"a": a.Locker(t, redlock.Config{}), "b": b.Locker(t, redlock.Config{})}
				after := map[string]*redlock.Locker{"a": before["a"], "b": before["b"], "c": c.Locker(t, redlock.Config{})}
				if process%2 == 0 && kinds[0] {
					after = before
				} else if process%2 == 0 && kinds[1] {
					before = after
				}
				for i := range inside {
					key := fmt.Sprint("stock:", i)
					from, to := lockerFor(before, key), lockerFor(after, key)
					if from != to {
						moved++
					}
					all.Go(func() {
						for range 5 {
							err := doWhileMoving(t.Context(), from, to, key, func(context.Context, *redlock.Lease) error {
								if inside[i].Add(1) != 1 {
									t.Errorf("%s: %s has two holders", name, key)
								}
								time.Sleep(10 * time.Millisecond)
								inside[i].Add(-1)
								return nil
							})
							if err != nil {
								t.Error(err)
							}
						}
					})
				}
			}
			all.Wait()
			if moved == 0 || moved > 30 { // out of 40: 20 keys in each of the two transitional processes
				t.Errorf("%d keys moved, want 1 to 30", moved)
			}
		})
	}
}
