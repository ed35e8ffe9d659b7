package redlock

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/bubble"
	"github.com/quorumlock/quorumlock/internal/harness/nodetest"
)

// A loadedSet is a Locker under load on three in-memory nodes, of which the last is slow.
type loadedSet struct {
	*testing.T
	*Locker
	mem   []*nodetest.Node
	ctx   context.Context // done when the load must end
	calls sync.WaitGroup

	mu         sync.Mutex // guards the fields below
	lost       int        // renewed leases
	lastFailed time.Time  // when the latest call that failed began
}

// A workload starts calls on s, at the given multiple of its usual rate.
type workload struct {
	name  string
	cfg   Config
	start func(s *loadedSet, times int)
}

var workloads = []workload{
	{"cycles", Config{}, startCycles},
	{"cycles on few keys", Config{}, startCyclesOnFewKeys},
	{"holds", Config{}, startHolds},
	{"holds with all options", Config{Fenced: true, Fair: true}, startHolds},
	{"locks left to expire", Config{}, startForgottenLocks},
	{"waiters that give up", Config{Fair: true}, startImpatientWaiters},
	{"extensions of one key", Config{}, startExtensions},
	{"renewed leases", Config{}, startRenewals},
}

// runLoad starts the load on nodes with a round trip of 200 µs, slows the last to lag, and
// calls f. With custom, that node gets one batch at a time.
func runLoad(t *testing.T, load workload, times int, lag time.Duration, custom bool, f func(s *loadedSet)) {
	bubble.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(3)
		if custom {
			makeCustom(mem[2])
		}
		for _, n := range mem {
			n.KeepNoLog()
		}
		setLag(mem, 200*time.Microsecond)
		ctx, cancel := context.WithCancel(t.Context())
		s := &loadedSet{T: t, Locker: newLocker(t, nodes, load.cfg), mem: mem, ctx: ctx}
		defer s.calls.Wait()
		defer cancel()
		time.Sleep(time.Minute) // wait out the quarantine of a new marker
		s.renew("kept")
		load.start(s, times)
		setLag(mem[2:], lag)
		f(s)
	})
}

// repeat makes perSecond calls each second until the load ends. It gives each a key that has
// not been used for longer than a TTL.
func (s *loadedSet) repeat(perSecond int, call func(i int, key string) error) {
	const ticks = 100 // per second
	s.calls.Go(func() {
		for i := 0; s.ctx.Err() == nil; i++ {
			s.calls.Go(func() {
				begun := time.Now()
				if err := call(i, fmt.Sprint(perSecond, "/", i%(15*perSecond))); err != nil {
					s.recordFailure(begun)
				}
			})
			if (i+1)%(perSecond/ticks) == 0 {
				time.Sleep(time.Second / ticks)
			}
		}
	})
}

func (s *loadedSet) recordFailure(begun time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ctx.Err() == nil && begun.After(s.lastFailed) {
		s.lastFailed = begun
	}
}

func (s *loadedSet) recordLoss(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if errors.Is(err, ErrLost) {
		s.lost++
	}
}

// renew holds key until the Locker is closed.
func (s *loadedSet) renew(key string) *Lease {
	lease := acquire(s, s.Locker, key)
	lease.KeepAlive()
	context.AfterFunc(lease.Context(), func() { s.recordLoss(context.Cause(lease.Context())) })
	return lease
}

// cycle acquires key and releases it.
func (s *loadedSet) cycle(_ int, key string) error {
	lease, err := s.TryAcquire(s.ctx, key)
	if err != nil {
		return err
	}
	return lease.Release(s.ctx)
}

func startCycles(s *loadedSet, times int) { s.repeat(2000*times, s.cycle) }

// A batch has one acquire for a key, so each key is beyond the slow node's capacity.
func startCyclesOnFewKeys(s *loadedSet, times int) {
	for worker := range 20 * times {
		s.calls.Go(func() {
			for s.ctx.Err() == nil {
				begun := time.Now()
				if err := s.cycle(0, fmt.Sprint(worker)); err != nil {
					s.recordFailure(begun)
				}
				time.Sleep(10 * time.Millisecond)
			}
		})
	}
}

func startHolds(s *loadedSet, times int) {
	s.repeat(2000*times, func(i int, key string) error {
		lease, err := s.TryAcquire(s.ctx, key)
		if err != nil {
			return err
		}
		lease.KeepAlive()
		time.Sleep(time.Second + time.Duration(i%41)*100*time.Millisecond)
		err = lease.Release(s.ctx)
		s.recordLoss(err)
		return err
	})
}

func startForgottenLocks(s *loadedSet, times int) {
	s.repeat(2000*times, func(_ int, key string) error {
		_, err := s.TryAcquire(s.ctx, key)
		return err
	})
}

func startImpatientWaiters(s *loadedSet, times int) {
	keys := 200 * times
	for i := range keys {
		for _, n := range s.mem {
			n.Put(fmt.Sprint("held", i), "foreign", time.Hour)
		}
	}
	s.repeat(2000*times, func(i int, _ string) error {
		ctx, cancel := context.WithTimeout(s.ctx, 50*time.Millisecond)
		defer cancel()
		if _, err := s.Acquire(ctx, fmt.Sprint("held", i%keys)); err == nil {
			s.Error("acquired a held key")
		}
		return nil
	})
}

// One batch per round trip carries at most 2,560 of them a second, so some must fail once
// the slow node is needed.
func startExtensions(s *loadedSet, times int) {
	lease := s.renew("extended")
	s.repeat(4000*times, func(int, string) error {
		lease.Extend(s.ctx, s.ttl)
		return nil
	})
}

func startRenewals(s *loadedSet, times int) {
	for i := range 20000 * times {
		s.renew(fmt.Sprint(i))
	}
}

// wantRecovery kills the first node. Calls that begin a second later must succeed, and no
// renewed lease may be lost.
func (s *loadedSet) wantRecovery() {
	s.Helper()
	s.repeat(100, s.cycle)
	takeDown(s.mem[:1], errors.New("connection refused"))
	killed := time.Now()
	time.Sleep(s.ttl + 2*time.Second)
	s.mu.Lock()
	defer s.mu.Unlock()
	if pause := max(0, s.lastFailed.Sub(killed)); pause > time.Second || s.lost > 0 {
		s.Errorf("calls failed for %v, and %d renewed leases were lost", pause, s.lost)
	}
}

func TestSlowNodeKeepsQuorumAfterAnotherDies(t *testing.T) {
	if testing.Short() {
		t.Skip("slow: only computes")
	}
	for _, load := range workloads {
		t.Run(load.name, func(t *testing.T) {
			runLoad(t, load, 1, 200*time.Millisecond, false, func(s *loadedSet) {
				time.Sleep(30 * time.Second)
				s.wantRecovery()
			})
		})
	}
}

// wantBoundedQueue compares the peak of the slow node's queue in one period with that in
// the next but one. The load must exceed the node's capacity.
func (s *loadedSet) wantBoundedQueue(period time.Duration) {
	s.Helper()
	peak := func() (most int) {
		for range 100 {
			time.Sleep(period / 100)
			queued, cleanup, _ := laneBacklog(laneOf(s.Locker, 2))
			most = max(most, queued+cleanup)
		}
		return most
	}
	early := peak()
	time.Sleep(period)
	if late := peak(); late > early*13/10 {
		s.Errorf("the queue grew from %d to %d calls", early, late)
	}
	if slow, fast := s.mem[2].Asked(), s.mem[1].Asked(); slow > fast*9/10 {
		s.Errorf("setup: the slow node kept up, with %d of %d operations", slow, fast)
	}
}

func TestSlowNodeKeepsQueueBounded(t *testing.T) {
	if testing.Short() {
		t.Skip("slow: only computes")
	}
	for _, load := range workloads {
		t.Run(load.name, func(t *testing.T) {
			runLoad(t, load, 1, 400*time.Millisecond, true, func(s *loadedSet) { s.wantBoundedQueue(15 * time.Second) })
		})
	}
	t.Run("too fast for further batches", func(t *testing.T) {
		runLoad(t, workloads[0], 20, 10*time.Millisecond, false, func(s *loadedSet) { s.wantBoundedQueue(2 * time.Second) })
	})
}

var overloadFor = flag.Duration("overload.for", 0, "run TestSlowNodeKeepsHeapBounded for this long in virtual time, such as 300s")

func TestSlowNodeKeepsHeapBounded(t *testing.T) {
	if *overloadFor == 0 {
		t.Skip("slow: only with -overload.for")
	}
	heapMB := func(after time.Duration) float64 {
		time.Sleep(after)
		synctest.Wait()
		runtime.GC()
		runtime.GC() // empties the pools
		var stats runtime.MemStats
		runtime.ReadMemStats(&stats)
		return float64(stats.HeapAlloc) / 1e6
	}
	for _, load := range workloads {
		t.Run(load.name, func(t *testing.T) {
			runLoad(t, load, 4, 200*time.Millisecond, false, func(s *loadedSet) {
				early := heapMB(30 * time.Second)
				late := heapMB(*overloadFor - 30*time.Second)
				s.Logf("the heap had %.1f MB, and then %.1f MB", early, late)
				if late > 1.3*early {
					s.Fail()
				}
			})
		})
	}
}
