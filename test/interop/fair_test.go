package interop

import (
	"context"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-redsync/redsync/v4"

	"github.com/quorumlock/quorumlock/redlock"
)

var fairConfig = redlock.Config{Fair: true}

func patientMutex(locks patientRedsync) *redsync.Mutex {
	return locks.NewMutex("stock:42", redsync.WithExpiry(time.Minute), redsync.WithTries(1e6), redsync.WithRetryDelay(time.Millisecond))
}

func TestRedsyncNeverOverlapsReaders(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	urls := startNodes(t, 3)
	var inside sync.RWMutex // never contended if the distributed lock works
	var readerWasLast atomic.Bool
	var turns atomic.Int32
	visit := func(reads bool, enter func() bool, leave func()) {
		if !enter() {
			t.Error("a writer overlaps another holder")
			return
		}
		defer leave()
		if readerWasLast.Swap(reads) != reads {
			turns.Add(1)
		}
		time.Sleep(2 * time.Millisecond)
	}
	var all sync.WaitGroup
	seeds := rand.New(rand.NewPCG(1, 1))
	repeat := func(cycle func() error) {
		random := rand.New(rand.NewPCG(seeds.Uint64(), 1))
		all.Go(func() {
			for round := 0; (round < 30 || turns.Load() < 20) && !t.Failed(); round++ {
				if err := cycle(); err != nil {
					t.Error(err)
				}
				time.Sleep(time.Duration(random.Int64N(int64(15 * time.Millisecond))))
			}
		})
	}
	for range 2 {
		m := patientMutex(newRedsync(t, urls))
		repeat(func() error {
			if err := m.LockContext(ctx); err != nil {
				return err
			}
			visit(false, inside.TryLock, inside.Unlock)
			if ok, err := m.UnlockContext(ctx); !ok {
				t.Errorf("redsync lost its lock: %v", err)
			}
			return nil
		})
		locker := dial(t, urls, fairConfig)
		for range 2 {
			repeat(func() error {
				return locker.DoShared(ctx, "stock:42", func(context.Context, *redlock.Lease) error {
					visit(true, inside.TryRLock, inside.RUnlock)
					return nil
				})
			})
		}
	}
	all.Wait()
}

// redsync's release does not advance the queue.
func TestFairWaiterFollowsRedsyncWithoutNotification(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	urls := startNodes(t, 3)
	m, locker := patientMutex(newRedsync(t, urls)), dial(t, urls, fairConfig)
	for _, do := range []func(context.Context, string, func(context.Context, *redlock.Lease) error) error{locker.Do, locker.DoShared} {
		if err := m.LockContext(ctx); err != nil {
			t.Fatal(err)
		}
		done := make(chan error, 1)
		go func() { done <- do(ctx, "stock:42", func(context.Context, *redlock.Lease) error { return nil }) }()
		for queued := false; !queued && ctx.Err() == nil; time.Sleep(time.Millisecond) {
			in, err := locker.Inspect(ctx, "stock:42")
			queued = err == nil && len(in.Waiters) > 0
		}
		if ok, err := m.UnlockContext(ctx); !ok {
			t.Errorf("redsync lost its lock: %v", err)
		}
		if err := <-done; err != nil {
			t.Error(err)
		}
	}
}
