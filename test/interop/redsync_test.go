package interop

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-redsync/redsync/v4"
	redsyncredis "github.com/go-redsync/redsync/v4/redis"
	"github.com/go-redsync/redsync/v4/redis/goredis/v9"
	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/fence"
	"github.com/quorumlock/quorumlock/internal/redisproc"
	"github.com/quorumlock/quorumlock/redlock"
)

// startNodes starts n servers for the duration of the test and returns their
// URLs.
func startNodes(t *testing.T, n int) (urls []string) {
	t.Helper()
	redisproc.Require(t)
	for range n {
		server, err := redisproc.Start(t.Context(), redisproc.Options{})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { server.Close() })
		urls = append(urls, "redis://"+server.Addr())
	}
	return urls
}

func dial(t *testing.T, urls []string, cfg redlock.Config) *redlock.Locker {
	t.Helper()
	cfg.DurableNodes = true // skip the quarantine: new servers cannot have lost locks
	locker, err := redlock.Dial(urls, cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		locker.Close(ctx)
	})
	return locker
}

func newRedsync(t *testing.T, urls []string) *redsync.Redsync {
	t.Helper()
	var pools []redsyncredis.Pool
	for _, u := range urls {
		options, err := redis.ParseURL(u)
		if err != nil {
			t.Fatal(err)
		}
		client := redis.NewClient(options)
		t.Cleanup(func() { client.Close() })
		pools = append(pools, goredis.NewPool(client))
	}
	return redsync.New(pools...)
}

// During a migration from redsync, both libraries lock the same keys.
func TestRedsyncAndRedlockExcludeEachOther(t *testing.T) {
	for _, fenced := range []bool{false, true} {
		t.Run(fmt.Sprintf("fenced=%v", fenced), func(t *testing.T) {
			const rounds = 50
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			urls := startNodes(t, 3)
			var inside, turns atomic.Int32
			var before string    // guarded by the distributed lock
			var last fence.Token // guarded by the distributed lock
			visit := func(who string, f fence.Token) {
				if inside.Add(1) != 1 {
					t.Error("two clients hold the lock")
				}
				if before != who {
					turns.Add(1)
				}
				if f != 0 && f <= last {
					t.Errorf("got fencing token %d, want greater than %d", f, last)
				}
				before, last = who, max(last, f)
				time.Sleep(100 * time.Microsecond) // give other clients time to contend
				inside.Add(-1)
			}
			var all sync.WaitGroup
			for range 2 {
				locks := newRedsync(t, urls)
				all.Go(func() {
					for range rounds {
						m := locks.NewMutex("stock:42", redsync.WithTries(1e6), redsync.WithRetryDelay(time.Millisecond))
						if err := m.LockContext(ctx); err != nil {
							t.Error(err)
							return
						}
						visit("redsync", 0)
						if ok, err := m.UnlockContext(ctx); !ok {
							t.Errorf("redsync lost its lock: %v", err)
						}
						time.Sleep(time.Millisecond)
					}
				})
				locker := dial(t, urls, redlock.Config{Fenced: fenced})
				all.Go(func() {
					for range rounds {
						err := locker.Do(ctx, "stock:42", func(_ context.Context, lease *redlock.Lease) error {
							visit("redlock", lease.Fence())
							return nil
						})
						if err != nil {
							t.Error(err)
							return
						}
						time.Sleep(time.Millisecond)
					}
				})
			}
			all.Wait()
			if turns.Load() < 3 {
				t.Errorf("inconclusive: the lock did not alternate between redsync and redlock")
			}
			if fenced != (last != 0) {
				t.Errorf("last fencing token = %d, want nonzero if and only if Fenced is set", last)
			}
		})
	}
}

func TestRedsyncAndRedlockReportForeignLockAsHeld(t *testing.T) {
	urls := startNodes(t, 3)
	theirs, ours := newRedsync(t, urls).NewMutex("stock:42"), dial(t, urls, redlock.Config{})
	if err := theirs.LockContext(t.Context()); err != nil {
		t.Fatal(err)
	}
	if _, err := ours.TryAcquire(t.Context(), "stock:42"); !errors.Is(err, redlock.ErrHeld) {
		t.Errorf("TryAcquire: got %v, want ErrHeld", err)
	}
	if ok, err := theirs.UnlockContext(t.Context()); !ok {
		t.Fatal(err)
	}
	lease, err := ours.TryAcquire(t.Context(), "stock:42")
	if err != nil {
		t.Fatal(err)
	}
	var taken *redsync.ErrTaken
	if err := theirs.TryLockContext(t.Context()); !errors.As(err, &taken) {
		t.Errorf("TryLockContext: got %v, want ErrTaken", err)
	}
	if err := lease.Release(t.Context()); err != nil {
		t.Error(err)
	}
}
