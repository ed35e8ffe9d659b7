package redlock

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/bubble"
	"github.com/quorumlock/quorumlock/internal/harness/nodetest"
	"github.com/quorumlock/quorumlock/redlock/internal/protocol"
)

func TestKeptAliveLeaseOutlivesItsTTL(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(5)
		a, b := newLocker(t, nodes, Config{TTL: 3 * time.Second}), newLocker(t, nodes, Config{})
		lease := acquire(t, a, "k")
		lease.KeepAlive()
		lease.KeepAlive()
		for range 60 {
			time.Sleep(time.Second)
			if _, err := b.TryAcquire(t.Context(), "k"); !errors.Is(err, ErrHeld) {
				t.Fatalf("other client got %v, want ErrHeld", err)
			}
			if left := lease.Remaining(); left < 1900*time.Millisecond {
				t.Fatalf("remaining %v, renewals are late", left)
			}
		}
		if n := mem[0].Carried(OpExtend); n < 58 || n > 62 {
			t.Errorf("%d renewals in 60 s, want one a second", n)
		}
		if err := lease.Release(t.Context()); err != nil {
			t.Error(err)
		}
		before := mem[0].Carried(OpExtend)
		time.Sleep(10 * time.Second)
		if mem[0].Carried(OpExtend) != before {
			t.Error("renewed after release")
		}
	})
}

func TestRenewalRetriesThroughAnOutage(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(5)
		l := newLocker(t, nodes, Config{TTL: 3 * time.Second})
		lease := acquire(t, l, "k")
		lease.KeepAlive()
		time.Sleep(900 * time.Millisecond)
		var resume []func()
		for _, n := range mem[:3] {
			resume = append(resume, n.Stop())
		}
		time.Sleep(1500 * time.Millisecond)
		if n := mem[4].Carried(OpExtend); n < 5 {
			t.Errorf("got %d renewal attempts in 1.4 s, want at least 5", n)
		}
		for _, r := range resume {
			r()
		}
		time.Sleep(5 * time.Second)
		if lease.Remaining() == 0 {
			t.Errorf("lost: %v", context.Cause(lease.Context()))
		}
	})
}

func TestDoCancelsContextWithinOneRenewalOfLoss(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(5)
		l := newLocker(t, nodes, Config{TTL: 900 * time.Millisecond})
		var took time.Duration
		err := l.Do(t.Context(), "k", func(ctx context.Context, lease *Lease) error {
			time.Sleep(time.Second)
			deleteAllKeys(mem[:3])
			began := time.Now()
			<-ctx.Done()
			took = time.Since(began)
			if !errors.Is(context.Cause(ctx), ErrLost) || lease.Remaining() != 0 {
				t.Errorf("cause %v, remaining %v", context.Cause(ctx), lease.Remaining())
			}
			return nil
		})
		if took > 400*time.Millisecond {
			t.Errorf("context canceled after %v, want at most 400ms", took)
		}
		if !errors.Is(err, ErrLost) {
			t.Errorf("Do returned %v, want ErrLost", err)
		}
	})
}

func TestMaxHoldEndsRenewals(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, nodes := memNodes(3)
		l := newLocker(t, nodes, Config{TTL: time.Second, MaxHold: 10 * time.Second})
		began := time.Now()
		err := l.Do(t.Context(), "k", func(ctx context.Context, _ *Lease) error {
			<-ctx.Done()
			return nil
		})
		took := time.Since(began)
		if !errors.Is(err, ErrLost) || took < 10*time.Second || took > 11*time.Second {
			t.Errorf("held for %v, %v", took, err)
		}
	})
}

// However a release and a renewal interleave, renewal of that lease stops, and
// a new lease on the same key is still renewed.
func TestReleaseStopsOnlyItsOwnRenewal(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		rng := rand.New(rand.NewPCG(3, 4))
		mem, nodes := memNodes(3)
		l := newLocker(t, nodes, Config{TTL: 600 * time.Millisecond})
		for _, n := range mem {
			n.Set(func(b *nodetest.Behaviour) { b.Lag = 5 * time.Millisecond })
		}
		synctest.Wait()
		before := goroutines()
		for i := range 500 {
			lease := acquire(t, l, fmt.Sprint("k", i%3))
			lease.KeepAlive()
			time.Sleep(time.Duration(rng.IntN(450)) * time.Millisecond)
			if err := lease.Release(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		held := acquire(t, l, "k0")
		held.KeepAlive()
		time.Sleep(3 * time.Second)
		if held.Remaining() == 0 {
			t.Error("the last lease was not renewed")
		}
		held.Release(t.Context())
		synctest.Wait()
		renewals := mem[0].Carried(OpExtend)
		time.Sleep(2 * time.Second)
		if mem[0].Carried(OpExtend) != renewals || len(mem[0].Keys()) != 0 {
			t.Errorf("got %d renewals and %d keys after the last release, want none", mem[0].Carried(OpExtend)-renewals, len(mem[0].Keys()))
		}
		if n := goroutines(); n > before {
			t.Errorf("%d goroutines, %d before", n, before)
		}
	})
}

// Renewals are scheduled on the same clock as the validity, so a suspend or
// clock step brings both forward.
func TestRenewalScheduleAccountsForSuspend(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(3)
		skewed := clock.NewSkewed(1)
		l := newLocker(t, nodes, Config{TTL: 9 * time.Second, Clock: skewed})
		lease := acquire(t, l, "k")
		lease.KeepAlive()
		time.Sleep(time.Second)
		skewed.Suspend(5 * time.Second) // 6 s of the 9 s TTL may have elapsed on the nodes
		time.Sleep(2 * maxTick)
		if mem[0].Carried(OpExtend) != 1 || lease.Remaining() < 8*time.Second {
			t.Errorf("%d renewals, remaining %v", mem[0].Carried(OpExtend), lease.Remaining())
		}
	})
}

// One connection per node is enough to renew 2,000 leases on time, even with a
// latency of 200 ms.
func TestManyLeasesAreKeptAlive(t *testing.T) {
	for name, test := range map[string]struct {
		nodeTimeout, lag, hold time.Duration
		left                   time.Duration // least validity at the end
	}{
		"fast nodes": {0, 0, 10 * time.Second, 1500 * time.Millisecond},
		"slow nodes": {750 * time.Millisecond, 200 * time.Millisecond, 5 * time.Second, 1},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				mem, nodes := memNodes(3)
				l := newLocker(t, nodes, Config{TTL: 3 * time.Second, NodeTimeout: test.nodeTimeout})
				synctest.Wait()
				var leases []*Lease
				for i := range 2000 {
					lease := acquire(t, l, fmt.Sprint(i))
					lease.KeepAlive()
					leases = append(leases, lease)
				}
				synctest.Wait()
				delayReplies(mem, test.lag)
				time.Sleep(test.hold)
				for _, lease := range leases {
					if left := lease.Remaining(); left < test.left {
						t.Fatalf("%s: remaining %v, want at least %v (cause: %v)", lease.Key(), left, test.left, lease.endCause())
					}
				}
				for _, n := range mem {
					if n.Accepted() != 1 || n.Carried(OpExtend) < 2*len(leases) {
						t.Errorf("%s: %d connections, %d extends", n, n.Accepted(), n.Carried(OpExtend))
					}
				}
			})
		})
	}
}

func TestDoReturnsFunctionError(t *testing.T) {
	errBiz := errors.New("business")
	bubble.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(3)
		l := newLocker(t, nodes, Config{})
		if err := l.Do(t.Context(), "k", func(context.Context, *Lease) error { return nil }); err != nil {
			t.Errorf("got %v, want nil", err)
		}
		if err := l.Do(t.Context(), "k", func(context.Context, *Lease) error { return errBiz }); err != errBiz {
			t.Errorf("got %v, want only the function's error", err)
		}
		if err := l.Do(t.Context(), "k", func(ctx context.Context, lease *Lease) error { return lease.Release(ctx) }); err != nil {
			t.Errorf("released by fn: %v", err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		err := l.Do(ctx, "k", func(ctx context.Context, _ *Lease) error {
			cancel()
			<-ctx.Done()
			return ctx.Err()
		})
		if !errors.Is(err, context.Canceled) {
			t.Errorf("got %v, want Canceled", err)
		}
		synctest.Wait()
		if got := holders(mem, "k"); got != "- - -" {
			t.Errorf("left behind: %s", got)
		}
		err = l.Do(t.Context(), "k", func(context.Context, *Lease) error {
			takeDown(mem, errors.New("connection refused"))
			return errBiz
		})
		if !errors.Is(err, errBiz) || errors.Is(err, ErrNoQuorum) {
			t.Errorf("got %v, want only the function's error", err)
		}
		for _, n := range mem {
			n.Set(func(b *nodetest.Behaviour) { b.Refuse = nil })
		}
		time.Sleep(time.Minute) // wait out the quarantine
		ctx, cancel = context.WithCancel(t.Context())
		err = l.Do(ctx, "k", func(ctx context.Context, _ *Lease) error {
			for _, n := range mem {
				makeUnreachable(n)
			}
			cancel()
			return ctx.Err()
		})
		if !errors.Is(err, context.Canceled) || errors.Is(err, ErrNoQuorum) {
			t.Errorf("got %v, want Canceled without ErrNoQuorum", err)
		}
	})
}

func TestDoReleasesWhenFnPanics(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(3)
		l := newLocker(t, nodes, Config{})
		func() {
			defer func() {
				if r := recover(); r != "boom" {
					t.Errorf("recovered %v", r)
				}
			}()
			l.Do(t.Context(), "k", func(context.Context, *Lease) error { panic("boom") })
		}()
		done := make(chan struct{})
		go func() {
			defer close(done)
			l.Do(context.Background(), "k", func(context.Context, *Lease) error { runtime.Goexit(); return nil })
		}()
		<-done
		synctest.Wait()
		if got := holders(mem, "k"); got != "- - -" {
			t.Errorf("left behind: %s", got)
		}
		var fell time.Time
		func() { // the panic propagates within NodeTimeout even if no node replies
			defer func() {
				if r := recover(); r != "boom" || time.Since(fell) > l.nodeTimeout {
					t.Errorf("recovered %v after %v", r, time.Since(fell))
				}
			}()
			l.Do(t.Context(), "k", func(context.Context, *Lease) error {
				for _, n := range mem {
					n.Stop()
				}
				fell = time.Now()
				panic("boom")
			})
		}()
	})
}

func TestRenewalsAreBounded(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(1)
		l := newLocker(t, nodes, Config{})
		before := runtime.NumGoroutine()
		err := l.DoAll(t.Context(), numberedKeys(6000), func(ctx context.Context, _ Leases) error {
			delayReplies(mem, 200*time.Millisecond)
			time.Sleep(3400 * time.Millisecond)
			if n := runtime.NumGoroutine() - before; n < 1000 || n > 4500 {
				t.Errorf("%d goroutines are renewing, want about 4096", n)
			}
			delayReplies(mem, 0)
			time.Sleep(7 * time.Second)
			return ctx.Err()
		})
		if err != nil {
			t.Errorf("%.200v", err)
		}
	})
}

// A countingClock counts calls to Now, and calls enough when the count reaches
// limit. It detects busy loops, which would otherwise hang a synctest bubble by
// keeping its time from advancing.
type countingClock struct {
	clock.Clock
	reads  atomic.Int64
	limit  int64
	enough func()
}

func (c *countingClock) Now() clock.Instant {
	if c.reads.Add(1) == c.limit {
		c.enough()
	}
	return c.Clock.Now()
}

// Do waits for its function even after cancellation, and must not use CPU while
// it does.
func TestDoDoesNotSpinAfterCancel(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, nodes := memNodes(3)
		spinning := make(chan struct{})
		c := &countingClock{Clock: clock.NewSkewed(1), limit: 20_000, enough: func() { close(spinning) }}
		l := newLocker(t, nodes, Config{TTL: time.Second, Clock: c})
		ctx, cancel := context.WithCancel(t.Context())
		l.Do(ctx, "k", func(ctx context.Context, _ *Lease) error {
			cancel()
			select {
			case <-time.After(900 * time.Millisecond): // simulates a rollback
			case <-spinning:
				t.Errorf("busy loop: clock was read %d times while the function finished", c.reads.Load())
			}
			return nil
		})
	})
}

// Renewal continues after cancellation, because the function may still be using
// the protected resource.
func TestDoHoldsTheLockUntilFnReturns(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(3)
		stop := make(chan struct{})
		c := &countingClock{Clock: clock.NewSkewed(1), limit: 20_000, enough: func() { close(stop) }}
		l := newLocker(t, nodes, Config{TTL: time.Second, Clock: c})
		ctx, cancel := context.WithCancel(t.Context())
		err := l.Do(ctx, "k", func(_ context.Context, lease *Lease) error {
			cancel()
			select {
			case <-time.After(3 * time.Second):
			case <-stop:
			}
			if lease.Remaining() == 0 || heldOn(mem, "k", lease.Token()) < 2 {
				t.Error("lock was lost while the function was running")
			}
			if n := mem[0].Carried(OpExtend); n == 0 {
				t.Error("lease was never renewed")
			}
			return nil
		})
		if err != nil {
			t.Error(err)
		}
	})
}

// A function may need more time to clean up after cancellation.
func TestExtendSucceedsAfterDoIsCanceled(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(3)
		for _, n := range mem {
			n.Set(func(b *nodetest.Behaviour) { b.Lag = time.Millisecond })
		}
		l := newLocker(t, nodes, Config{})
		ctx, cancel := context.WithCancel(t.Context())
		l.Do(ctx, "k", func(ctx context.Context, lease *Lease) error {
			cancel()
			if err := lease.Extend(context.WithoutCancel(ctx), 20*time.Second); err != nil {
				t.Errorf("Extend failed with healthy nodes and %v left: %v", lease.Remaining(), err)
			}
			return nil
		})
	})
}

func TestLongExtendDoesNotCauseExtraRenewals(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(3)
		for _, n := range mem {
			n.Set(func(b *nodetest.Behaviour) { b.Lag = time.Millisecond }) // lets time advance even if renewals loop
		}
		l := newLocker(t, nodes, Config{TTL: time.Second})
		lease := acquire(t, l, "k")
		lease.KeepAlive()
		if err := lease.Extend(t.Context(), 10*time.Second); err != nil {
			t.Fatal(err)
		}
		time.Sleep(9 * time.Second)
		if n := mem[0].Carried(OpExtend); n > 30 {
			t.Errorf("got %d extends in 9 s with a 1 s TTL, want at most 30", n)
		}
	})
}

// Extend and KeepAlive both update the watchdog. State that Extend read before
// KeepAlive was called must not overwrite the newer state.
func TestConcurrentExtendDoesNotUndoKeepAlive(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, nodes := memNodes(1)
		l := newLocker(t, nodes, Config{TTL: time.Second})
		for range 20 {
			lease := acquire(t, l, "k")
			l.watchdog.mu.Lock()
			start := lease.start
			var wg sync.WaitGroup
			wg.Go(func() {
				if err := lease.Extend(t.Context(), time.Second+time.Millisecond); err != nil {
					t.Error(err)
				}
			})
			for range 20_000 { // until Extend is about to update the watchdog
				runtime.Gosched()
				lease.mu.Lock()
				changed := lease.start != start || lease.validity > protocol.Validity(time.Second, 0, l.cfg.Drift)
				lease.mu.Unlock()
				if changed {
					break
				}
			}
			for range 1000 {
				runtime.Gosched()
			}
			l.watchdog.mu.Unlock()
			lease.KeepAlive()
			wg.Wait()
			time.Sleep(3 * time.Second)
			if lease.Remaining() == 0 {
				t.Fatalf("lease was lost despite KeepAlive and healthy nodes: %v", lease.endCause())
			}
			lease.Release(t.Context())
		}
	})
}

func TestEveryAcceptedTTLCanBeKeptAlive(t *testing.T) {
	for name, cfg := range map[string]Config{
		"3ms":       {TTL: 3 * time.Millisecond},
		"2700µs":    {TTL: 2700 * time.Microsecond},
		"drift 0.7": {TTL: time.Second, Drift: clock.Drift{Rate: 0.7}},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				_, nodes := memNodes(3)
				l := newLocker(t, nodes, cfg)
				lease := acquire(t, l, "k")
				lease.KeepAlive()
				time.Sleep(3 * cfg.TTL)
				if lease.Remaining() == 0 {
					t.Errorf("lease was lost despite KeepAlive and healthy nodes: %v", lease.endCause())
				}
			})
		})
	}
}

// New must reject a TTL with which no acquire could succeed.
func TestEveryAcceptedTTLCanBeAcquired(t *testing.T) {
	for name, cfg := range map[string]Config{
		"2050µs":     {TTL: 2050 * time.Microsecond},
		"drift 0.99": {TTL: 400 * time.Millisecond, Drift: clock.Drift{Rate: 0.99}},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				_, nodes := memNodes(3)
				cfg.Clock = clock.NewSkewed(1)
				l, err := New(nodes, cfg)
				if err != nil {
					if !errors.Is(err, ErrInvalid) {
						t.Error(err)
					}
					return
				}
				defer l.Close(context.Background())
				if _, err := l.TryAcquire(t.Context(), "k"); err != nil {
					t.Errorf("New accepted the TTL, but acquiring a free key with no latency failed: %v", err)
				}
			})
		})
	}
}

// No internal limit may cut short a NodeTimeout that New accepts.
func TestReplyWithinLongNodeTimeoutCounts(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(1)
		l := newLocker(t, nodes, Config{TTL: 30 * time.Second, NodeTimeout: 7 * time.Second})
		synctest.Wait()
		time.AfterFunc(6*time.Second, mem[0].Stop())
		if _, err := l.TryAcquire(t.Context(), "k"); err != nil {
			t.Errorf("reply after 6 s with a NodeTimeout of 7 s: %v", err)
		}
	})
}

// The watchdog ticks every millisecond for a very short lease, and must slow
// down again when that lease ends.
func TestWatchdogSlowsDownAfterShortLease(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, nodes := memNodes(3)
		c := &countingClock{Clock: clock.NewSkewed(1)}
		l := newLocker(t, nodes, Config{TTL: 30 * time.Second, Clock: c})
		short, err := l.WithTTL(20 * time.Millisecond)
		if err != nil {
			t.Fatal(err)
		}
		acquire(t, l, "long")
		acquire(t, short, "short").Release(t.Context())
		time.Sleep(time.Second)
		before := c.reads.Load()
		time.Sleep(time.Second)
		if n := c.reads.Load() - before; n > 100 {
			t.Errorf("%d wake-ups in a second for one lease of 30 s", n)
		}
	})
}

// A Locker from WithTTL derives its NodeTimeout from its own TTL, even when
// several callers share a lane.
func TestWithTTLUsesOwnNodeTimeoutOnSharedLane(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(3)
		l := newLocker(t, nodes, Config{TTL: 25 * time.Millisecond})
		long, err := l.WithTTL(10 * time.Second) // NodeTimeout is 500 ms
		if err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		for _, n := range mem {
			n.Set(func(b *nodetest.Behaviour) { b.Lag = 20 * time.Millisecond })
		}
		var wg sync.WaitGroup
		wg.Go(func() { cycle(t, long, "a") })
		time.Sleep(15 * time.Millisecond)
		cycle(t, long, "b")
		wg.Wait()
	})
}

// A Locker's settings must not be changeable after New.
func TestLockerHasNoExportedFields(t *testing.T) {
	for _, f := range reflect.VisibleFields(reflect.TypeFor[Locker]()) {
		if f.IsExported() {
			t.Errorf("Locker.%s is exported", f.Name)
		}
	}
}

// A fast clock must not round a timer's duration down to zero. The timer would
// fire early and be reset for the remainder forever.
func TestFastClockTimerRoundsUp(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := clock.NewSkewed(1.003)
		began := time.Now()
		timer := c.NewTimer(time.Nanosecond)
		<-timer.C()
		timer.Reset(time.Nanosecond)
		<-timer.C()
		if took := time.Since(began); took != 2*time.Nanosecond {
			t.Errorf("took %v", took)
		}
	})
}

// A renewal waits beyond NodeTimeout for overloaded nodes instead of sending
// them retries, and the lease stays valid.
func TestRenewalToleratesSlowReplies(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(5)
		l := newLocker(t, nodes, Config{TTL: 10 * time.Second, NodeTimeout: 50 * time.Millisecond})
		lease := acquire(t, l, "k")
		synctest.Wait()
		for _, n := range mem {
			n.Set(func(b *nodetest.Behaviour) { b.Lag = 4 * l.nodeTimeout })
		}
		lease.KeepAlive()
		time.Sleep(time.Minute)
		if err := lease.Context().Err(); err != nil {
			t.Fatal(context.Cause(lease.Context()))
		}
		for _, n := range mem {
			if sent := n.Carried(OpExtend); sent > 20 {
				t.Errorf("%s executed %d extends for 18 renewals, want at most 20", n, sent)
			}
		}
	})
}

// If a majority evicts a lock and its counter, the next renewal reports the
// loss, and the next holder still gets a greater fencing token. Until that
// renewal there can be two holders, which is why Audit reports nodes that evict
// keys.
func TestRenewalDetectsEvictedLock(t *testing.T) {
	for _, at := range []time.Duration{0, 300 * time.Millisecond, 999 * time.Millisecond} {
		t.Run(at.String(), func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				mem, nodes := memNodes(5)
				cfg := Config{TTL: 3 * time.Second, Fenced: true}
				a, b := newLocker(t, nodes, cfg), newLocker(t, nodes, cfg)
				for range 20 { // no time passes, so the fencing tokens get ahead of the clock
					cycle(t, a, "k")
					synctest.Wait()
				}
				lease := acquire(t, a, "k")
				synctest.Wait()
				lease.KeepAlive()
				time.Sleep(5*time.Second + at)
				deleteAllKeys(mem[:3])
				evicted := time.Now()
				var next *Lease
				for next == nil {
					if next, _ = b.TryAcquire(t.Context(), "k"); next == nil {
						time.Sleep(time.Millisecond)
					}
				}
				if next.Fence() <= lease.Fence() {
					t.Errorf("got fencing token %d, want more than %d", next.Fence(), lease.Fence())
				}
				<-lease.Context().Done()
				if took := time.Since(evicted); took > time.Second+a.nodeTimeout {
					t.Errorf("loss was reported after %v, want within one renewal", took)
				}
				if !errors.Is(lease.endCause(), ErrLost) || lease.Remaining() > 0 {
					t.Errorf("%v, %v left", lease.endCause(), lease.Remaining())
				}
			})
		})
	}
}

// Real servers under memory pressure evict both the lock and its counter.
func TestServerEvictionLosesLockButKeepsFencingOrder(t *testing.T) {
	servers, nodes := startServers(t, 3)
	cfg := realServerConfig()
	cfg.Fenced = true
	a, b := newServerLocker(t, nodes, cfg), newServerLocker(t, nodes, cfg)
	lease := acquire(t, a, "k")
	for _, s := range servers[:2] {
		s.fill(t)
	}
	if err := lease.Extend(context.Background(), cfg.TTL); !errors.Is(err, ErrLost) {
		t.Errorf("Extend: got %v, want ErrLost", err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), hangTimeout)
	defer cancel()
	next, err := b.Acquire(ctx, "k")
	if err != nil {
		t.Fatal(err)
	}
	if next.Fence() <= lease.Fence() {
		t.Errorf("got fencing token %d, want more than %d", next.Fence(), lease.Fence())
	}
}

// fill enables eviction and writes to s until all its existing keys are
// evicted.
func (s *realServer) fill(t *testing.T) {
	t.Helper()
	ctx := context.Background()
	were := s.keys(t)
	for until := time.Now().Add(hangTimeout); len(were) == 0; were = s.keys(t) { // the acquire may not have reached this node yet
		if time.Now().After(until) {
			t.Fatal("setup: server has no keys to evict")
		}
		time.Sleep(time.Millisecond)
	}
	s.do(t, "config", "set", "maxmemory-policy", "allkeys-random") // Redis 6 accepts only one setting per command
	s.do(t, "config", "set", "maxmemory", 3<<20)
	filler := strings.Repeat("x", 4<<10)
	for deadline := time.Now().Add(hangTimeout); s.admin.Exists(ctx, were...).Val() > 0; {
		if time.Now().After(deadline) {
			t.Fatalf("timed out waiting for eviction; keys: %v", s.keys(t))
		}
		s.admin.Pipelined(ctx, func(p redis.Pipeliner) error { // out-of-memory errors are expected
			for i := range 500 {
				p.Set(ctx, fmt.Sprint("filler-", i, "-", time.Now().UnixNano()), filler, 0)
			}
			return nil
		})
	}
	if stats := s.do(t, "info", "stats").(string); strings.Contains(stats, "evicted_keys:0\r") {
		t.Fatal("setup: server evicted no keys")
	}
	s.do(t, "config", "set", "maxmemory", 0)
}

// Logs and metrics must not show a failed renewal each time a holder finishes.
func TestTraceOmitsRenewalInterruptedByHolder(t *testing.T) {
	const ttl = 3 * time.Second // renewed after 1 s; an attempt times out after 300 ms
	for name, end := range map[string]func(*Lease){
		"Release":  func(l *Lease) { l.Release(context.Background()) },
		"HandOver": func(l *Lease) { l.HandOver() },
		"Close":    func(l *Lease) { l.locker.Close(context.Background()) },
	} {
		for endAt, timeouts := range map[time.Duration]int{1100 * time.Millisecond: 0, 1400 * time.Millisecond: 1} {
			bubble.Test(t, func(t *testing.T) {
				var recorder traceRecorder
				mem, nodes := memNodes(1)
				l := newLocker(t, nodes, Config{TTL: ttl, Trace: &Trace{Extended: recorder.trace().Extended}})
				lease, err := l.Acquire(t.Context(), "k")
				if err != nil {
					t.Fatal(err)
				}
				lease.KeepAlive()
				delayReplies(mem, time.Second)
				time.Sleep(endAt)
				end(lease)
				synctest.Wait()
				if _, errs := recorder.read(); len(errs) != timeouts || timeouts > 0 && !errors.Is(errs[0], ErrNoQuorum) {
					t.Errorf("%s after %v: got errors %v, want %d with ErrNoQuorum", name, endAt, errs, timeouts)
				}
			})
		}
	}
}
