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

	"github.com/quorumlock/quorumlock/internal/bubble"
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
