package redlock

import (
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/harness/bubble"
	"github.com/quorumlock/quorumlock/redlock/internal/protocol"
)

// keepSpreadLeases keeps n leases alive for four TTLs, and acquires them evenly over
// spread. It returns the times of each lease's acquire and renewals.
func keepSpreadLeases(t *testing.T, n int, ttl, spread time.Duration) map[string][]time.Time {
	var mu sync.Mutex
	times := make(map[string][]time.Time)
	record := func(key string) {
		mu.Lock()
		defer mu.Unlock()
		times[key] = append(times[key], time.Now())
	}
	_, nodes := memNodes(3)
	l := newLocker(t, nodes, Config{TTL: ttl, Trace: &Trace{Extended: func(e ExtendEvent) {
		if e.Err != nil {
			t.Error(e.Err)
		}
		record(e.Key)
	}}})
	for i := range n {
		lease := acquire(t, l, fmt.Sprint(i))
		record(lease.Key())
		lease.KeepAlive()
		time.Sleep(spread / time.Duration(n))
	}
	time.Sleep(4 * ttl)
	if err := l.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	return times
}

// groupSizes returns the number of renewals at each time.
func groupSizes(times map[string][]time.Time) map[time.Time]int {
	sizes := make(map[time.Time]int)
	for _, own := range times {
		for _, at := range own[1:] {
			sizes[at]++
		}
	}
	return sizes
}

func TestRenewalsAreGroupedAndNeverLate(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const ttl = 6 * time.Second
		times := keepSpreadLeases(t, 200, ttl, ttl/3)
		latest := protocol.Validity(ttl, 0, Config{}.withDefaults().Drift) / 3
		for key, own := range times {
			if len(own) < 12 {
				t.Fatalf("lease %s was renewed %d times in four TTLs", key, len(own)-1)
			}
			for i := range own[1:] {
				if gap := own[i+1].Sub(own[i]); gap > latest || gap < latest-ttl/30 {
					t.Fatalf("lease %s was renewed after %v, want %v or up to %v sooner", key, gap, latest, ttl/30)
				}
			}
		}
		// About ten groups fit in a renewal interval, and the run has 13 intervals.
		if groups := len(groupSizes(times)); groups > 150 {
			t.Errorf("renewals started at %d different times, want at most 150", groups)
		}
	})
}

func TestEarlyRenewalsAreLimited(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const ttl = 6 * time.Second
		largest := 0
		for _, n := range groupSizes(keepSpreadLeases(t, 4*maxRenewalGroup, ttl, ttl/60)) {
			largest = max(largest, n)
		}
		if largest != maxRenewalGroup {
			t.Errorf("the largest group had %d renewals, want %d", largest, maxRenewalGroup)
		}
	})
}

// lastReplan returns when the watchdog last visited all leases.
func lastReplan(l *Locker) clock.Instant {
	l.watchdog.mu.Lock()
	defer l.watchdog.mu.Unlock()
	return l.watchdog.planned
}

func TestWatchdogReplansOnlyAfterClockJump(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, nodes := memNodes(3)
		skewed := NewClock(1.001)
		l := newLocker(t, nodes, Config{TTL: 30 * time.Second, Clock: skewed})
		acquire(t, l, "k")
		for name, jump := range map[string]func(time.Duration){"step": skewed.Step, "suspend": skewed.Suspend} {
			before := lastReplan(l)
			time.Sleep(5 * time.Second)
			if lastReplan(l) != before {
				t.Errorf("replanned before the %s", name)
			}
			jump(time.Millisecond)
			time.Sleep(maxTick)
			if lastReplan(l) == before {
				t.Errorf("did not replan after a %s of 1ms", name)
			}
		}
	})
}

// Each case ends a lease's validity by its clocks, in a way that a simple comparison
// of consecutive ticks would miss.
func TestWatchdogDetectsHiddenClockJumps(t *testing.T) {
	const ttl = 30 * time.Second
	for name, jumps := range map[string]struct{ before, after func(*clock.Skewed) }{
		"step back and forward within a tick": {
			func(c *clock.Skewed) { c.Step(-ttl) },
			func(c *clock.Skewed) { c.Step(ttl) },
		},
		"suspend and step back": {
			func(*clock.Skewed) {},
			func(c *clock.Skewed) { c.Suspend(ttl); c.Step(-ttl) },
		},
		"many small steps": {
			func(*clock.Skewed) {},
			func(c *clock.Skewed) {
				c.Step(ttl - 20*time.Second)
				for range 200 {
					time.Sleep(maxTick * 97 / 100)
					c.Step(minJump - 1)
				}
			},
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				_, nodes := memNodes(3)
				skewed := NewClock(1)
				l := newLocker(t, nodes, Config{TTL: ttl, Clock: skewed})
				acquire(t, l, "earlier")
				time.Sleep(maxTick / 2)
				jumps.before(skewed)
				lease := acquire(t, l, "k")
				done := lease.Context().Done()
				synctest.Wait()
				jumps.after(skewed)
				left, limit := lease.validityLeft(skewed.Now()), maxTick
				if left > 0 {
					limit = left
				}
				time.Sleep(limit)
				synctest.Wait()
				select {
				case <-done:
				default:
					t.Errorf("the lease had %v left, and its context is not done %v later", left, limit)
				}
			})
		})
	}
}

// A goroutine can read the clock before a suspend, and pass the reading to the
// watchdog after the watchdog has handled the suspend.
func TestWatchdogIgnoresReadingFromBeforeSuspend(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, nodes := memNodes(3)
		skewed := NewClock(1)
		l := newLocker(t, nodes, Config{TTL: 30 * time.Second, Clock: skewed})
		lease := acquire(t, l, "k")
		done, old := lease.Context().Done(), skewed.Now()
		skewed.Suspend(20 * time.Second)
		skewed.Step(-20 * time.Second)
		time.Sleep(2 * maxTick)
		l.watchdog.watch(lease, old)
		left, began := lease.Remaining(), time.Now()
		<-done
		if took := time.Since(began); took > left {
			t.Errorf("the lease had %v left, but its context was canceled after %v", left, took)
		}
	})
}

// A short lease needs a short tick at once, and for as long as it is held.
func TestWatchdogTicksForShortestLease(t *testing.T) {
	for _, wait := range []time.Duration{time.Millisecond, 55 * time.Millisecond} {
		bubble.Test(t, func(t *testing.T) {
			_, nodes := memNodes(3)
			skewed := NewClock(1)
			l := newLocker(t, nodes, Config{TTL: 30 * time.Second, Clock: skewed})
			short, err := l.WithTTL(200 * time.Millisecond)
			if err != nil {
				t.Fatal(err)
			}
			acquire(t, l, "long")
			time.Sleep(time.Millisecond)
			done := acquire(t, short, "short").Context().Done()
			time.Sleep(wait)
			skewed.Suspend(time.Second)
			began := time.Now()
			<-done
			if took := time.Since(began); took > 10*time.Millisecond {
				t.Errorf("a suspend after %v was noticed %v later, want at most 10ms", wait, took)
			}
		})
	}
}

func TestBriefLeasesDoNotWakeWatchdog(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, nodes := memNodes(3)
		l := newLocker(t, nodes, Config{TTL: 30 * time.Second})
		ticks := make(map[time.Duration]bool)
		for range 1000 {
			cycle(t, l, "k")
			time.Sleep(time.Millisecond)
			l.watchdog.mu.Lock()
			ticks[l.watchdog.ticked] = true
			l.watchdog.mu.Unlock()
		}
		if len(ticks) > 11 {
			t.Errorf("the watchdog woke %d times in a second, want once per tick", len(ticks))
		}
		time.Sleep(3 * maxTick)
		l.watchdog.mu.Lock()
		defer l.watchdog.mu.Unlock()
		if l.watchdog.next != 0 {
			t.Error("the watchdog still ticks without leases")
		}
	})
}

func TestWatchdogKnowsTokensOfItsLeases(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, nodes := memNodes(3)
		l := newLocker(t, nodes, Config{})
		before := acquire(t, l, "before")
		if l.watchdog.isWatching(newToken()) { // builds the index
			t.Error("an unused token is watched")
		}
		for _, lease := range []*Lease{before, acquire(t, l, "after")} {
			if !l.watchdog.isWatching(lease.Token()) {
				t.Errorf("%v is held but not watched", lease)
			}
			lease.Release(t.Context())
			if l.watchdog.isWatching(lease.Token()) {
				t.Errorf("%v is released but still watched", lease)
			}
		}
		if n := len(l.watchdog.tokens); n != 0 {
			t.Errorf("the index keeps %d tokens of released leases", n)
		}
	})
}

// Receiving from Done does not read the clock, so the watchdog must detect the
// suspend.
func TestWatchdogDetectsSuspendWithinOneTick(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, nodes := memNodes(3)
		skewed := NewClock(1)
		l := newLocker(t, nodes, Config{Clock: skewed})
		done := acquire(t, l, "k").Context().Done()
		time.Sleep(time.Second)
		skewed.Suspend(time.Hour)
		began := time.Now()
		<-done
		if took := time.Since(began); took > maxTick {
			t.Errorf("noticed after %v", took)
		}
	})
}

// The watchdog ticks every millisecond for a very short lease, and must slow
// down again when that lease ends.
func TestWatchdogSlowsDownAfterShortLease(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, nodes := memNodes(3)
		c := &countingClock{Clock: NewClock(1)}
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
