package compare

import (
	"context"
	"fmt"
	"runtime/debug"
	"sync/atomic"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/load"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/peer"
)

// idleWorkers is the number of goroutines that acquire and release idle leases.
const idleWorkers = 256

// holdIdle acquires t.Leases leases, measures the CPU use of this process while it only holds them,
// and releases them. The caller must close the returned lockers, even on error.
func (t task) holdIdle(ctx context.Context, lock peer.Library) (lockers []peer.Locker, f figures, err error) {
	var lost atomic.Int64
	if lockers, err = t.openHolder(ctx, lock, peer.Trace{Lost: func() { lost.Add(1) }}); err != nil {
		return lockers, f, err
	}
	leases := make([]peer.Lease, t.Leases)
	err = forEachLease(len(leases), func(i int) (err error) {
		leases[i], err = lockers[0].Acquire(ctx, fmt.Sprint("idle:", i))
		return err
	})
	if err != nil {
		return lockers, f, err
	}
	clock.Sleep(ctx, clock.System{}, t.WarmUp) // nodes outside the quorum may still be replying
	// Collect garbage now. Unlike runtime.GC, this leaves no work for the background scavenger.
	debug.FreeOSMemory()

	began, from := time.Now(), ownCPUTime()
	clock.Sleep(ctx, clock.System{}, t.Length)
	to, took := ownCPUTime(), time.Since(began).Seconds()
	if err := ctx.Err(); err != nil {
		return lockers, f, err
	}
	f.Seconds, f.Idle = took, part{"leases": t.Leases, "ttl_s": t.TTL.Seconds(), "lost": lost.Load()}
	if from >= 0 && to >= 0 {
		f.Idle["idle_cores"] = (to - from) / took
	}

	// A failed release does not invalidate the results.
	if err := forEachLease(len(leases), func(i int) error { return leases[i].Release(ctx) }); err != nil {
		f.FirstError = err.Error()
	}
	return lockers, f, ctx.Err()
}

// forEachLease calls do(0) through do(n-1), which each acquire or release a lease of the idle mode, on at most
// idleWorkers goroutines and waits for them. It returns the first error, after which it starts no more calls.
func forEachLease(n int, do func(i int) error) error {
	var first atomic.Pointer[error]
	load.Parallel(min(n, idleWorkers), func(worker int) error {
		for i := worker; i < n && first.Load() == nil; i += idleWorkers {
			if err := do(i); err != nil {
				first.CompareAndSwap(nil, &err)
			}
		}
		return nil
	})
	if err := first.Load(); err != nil {
		return *err
	}
	return nil
}
