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

// startNodes starts n servers that end with the test, and returns their URLs.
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
	cfg.DurableNodes = true // nothing was locked before they started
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

// A fleet that moves from redsync has processes of both for a while.
func TestRedsyncAndRedlockExcludeEachOther(t *testing.T) {
	for _, fenced := range []bool{false, true} {
		t.Run(fmt.Sprintf("fenced=%v", fenced), func(t *testing.T) {
			const rounds = 50
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			urls := startNodes(t, 3)
			var inside, turns atomic.Int32
			var before string    // guarded by the lock itself
			var last fence.Token // too
			visit := func(who string, f fence.Token) {
				if inside.Add(1) != 1 {
					t.Error("two hold the lock")
				}
				if before != who {
					turns.Add(1)
				}
				if f != 0 && f <= last {
					t.Errorf("fence %d came after %d", f, last)
				}
				before, last = who, max(last, f)
				time.Sleep(100 * time.Microsecond) // so that others try meanwhile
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
				t.Errorf("the two took the lock one after the other, and never from each other")
			}
			if fenced != (last != 0) {
				t.Errorf("the last fence is %d", last)
			}
		})
	}
}

// What each says while the other holds the lock.
func TestRedsyncAndRedlockSeeEachOther(t *testing.T) {
	urls := startNodes(t, 3)
	theirs, ours := newRedsync(t, urls).NewMutex("stock:42"), dial(t, urls, redlock.Config{})
	if err := theirs.LockContext(t.Context()); err != nil {
		t.Fatal(err)
	}
	if _, err := ours.TryAcquire(t.Context(), "stock:42"); !errors.Is(err, redlock.ErrHeld) {
		t.Errorf("redlock says %v", err)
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
		t.Errorf("redsync says %v", err)
	}
	if err := lease.Release(t.Context()); err != nil {
		t.Error(err)
	}
}
