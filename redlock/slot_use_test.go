package redlock

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/bubble"
	"github.com/quorumlock/quorumlock/internal/random"
)

// A usage describes how well several processes have shared a lock or a semaphore.
type usage struct {
	busy    float64       // the share of the time for which the slots were in use
	least   float64       // the turns of the process with the fewest, relative to the mean
	longest time.Duration // the longest wait of a call
}

// measureUsage lets four Lockers of four goroutines each share a semaphore for span, or an ordinary
// lock if slots is zero. The work takes from half to one and a half times mean.
func measureUsage(t testing.TB, newLocker func() *Locker, slots int, mean, span time.Duration) usage {
	const lockers, goroutines = 4, 4
	do := lockOf
	if slots > 0 {
		do = slotOf(slots)
	}
	var (
		mu      sync.Mutex // guards the three variables below
		worked  time.Duration
		longest time.Duration
		turns   [lockers]int
	)
	var all [lockers]*Locker
	for i := range all {
		all[i] = newLocker()
	}
	end := time.Now().Add(span)
	var calls sync.WaitGroup
	for n := range lockers * goroutines {
		calls.Go(func() {
			for called := time.Now(); called.Before(end); called = time.Now() {
				err := do(t.Context(), all[n%lockers], func() {
					began := time.Now()
					left := max(0, end.Sub(began))
					time.Sleep(min(mean/2+random.N(mean), left))
					mu.Lock()
					defer mu.Unlock()
					worked += min(time.Since(began), left)
					longest = max(longest, began.Sub(called))
					turns[n%lockers]++
				})
				if err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	calls.Wait()
	total := 0
	for _, n := range turns {
		total += n
	}
	return usage{
		busy:    float64(worked) / float64(span) / float64(max(slots, 1)),
		least:   float64(slices.Min(turns[:])*lockers) / float64(total),
		longest: longest,
	}
}

func TestContendedSlotsStayInUse(t *testing.T) {
	for _, test := range []struct {
		slots int
		mean  time.Duration
		want  float64
	}{
		{1, 200 * time.Millisecond, 0.95},
		{1, 20 * time.Millisecond, 0.85},
		{3, 20 * time.Millisecond, 0.84},
	} {
		t.Run(fmt.Sprintf("work=%v,slots=%d", test.mean, test.slots), func(t *testing.T) {
			if testing.Short() && test.slots > 1 {
				t.Skip("slow")
			}
			bubble.Test(t, func(t *testing.T) {
				d := newMemDeployment(t)
				d.mem = d.mem[:3]
				newLocker := func() *Locker { return d.locker(Config{}, 250*time.Microsecond) }
				u := measureUsage(t, newLocker, test.slots, test.mean, 300*test.mean)
				if u.busy < test.want || u.least < 0.4 {
					t.Errorf("got %+v, want a use of %v, and 0.4 of the mean turns for each process", u, test.want)
				}
			})
		})
	}
}

// A process that passes the gate during another's yield is not noticed there.
func TestSlotsReachProcessWithOneCaller(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	bubble.Test(t, func(t *testing.T) {
		const rtt, hold = 250 * time.Microsecond, 20 * time.Millisecond
		d, w := newMemDeployment(t), newLoad(t)
		defer w.stop()
		d.mem = d.mem[:3]
		varied := func(ctx context.Context, l *Locker, work func()) error {
			return slotOf(3)(ctx, l, func() { work(); time.Sleep(random.N(hold)) })
		}
		var many, one atomic.Int64
		busy := d.locker(Config{}, rtt)
		for range 16 {
			w.loop(busy, varied, hold/2, &many)
		}
		w.loop(d.locker(Config{}, rtt), varied, hold/2, &one)
		turns := measure(0, 20*time.Second, &one, &many)
		if share := turns[0] / (turns[0] + turns[1]); share < 0.26 { // its one caller can use a third
			t.Errorf("the process with one caller got %.2f of the turns, want 0.26", share)
		}
	})
}

// Calls that do not wait depend on the pause after a release, also once the gate has been contended.
func TestSlotLoopOfLongWorkLetsTriesIn(t *testing.T) {
	runFairSets(t, map[string]time.Duration{"short pause": 1500 * time.Millisecond, "long pause": 3 * time.Second}, func(s *fairSet, hold time.Duration) {
		w := newLoad(s)
		defer w.stop()
		l := s.lockerOn(s.nodes, Config{})
		held := s.must(l.AcquireSlot(s.Context(), "k", 1))
		w.loop(s.lockerOn(s.nodes, Config{}), slotOf(1), hold, new(atomic.Int64))
		time.Sleep(100 * time.Millisecond)
		s.release(held)
		time.Sleep(hold * 5 / 2)
		for end := time.Now().Add(3 * hold); time.Now().Before(end); time.Sleep(4 * time.Millisecond) {
			if lease, err := l.TryAcquireSlot(s.Context(), "k", 1); err == nil {
				s.release(lease)
				return
			}
		}
		s.Error("no try got the slot during three releases")
	})
}

// The gate's holder polls few slots more often than other keys, but not many.
func TestSlotWaitPollsManySlotsSparingly(t *testing.T) {
	withFairSet(t, func(s *fairSet) {
		const n, maxPolls = 16, 40
		holder := s.locker(Config{})
		for range n {
			s.must(holder.AcquireSlot(s.Context(), "k", n))
		}
		before := s.asked()
		_, err := s.lockerOn(s.nodes, Config{}).WithMaxWait(2*time.Second).AcquireSlot(s.Context(), "k", n)
		if polls := (s.asked() - before) / n / len(s.nodes); !errors.Is(err, ErrHeld) || polls > maxPolls {
			s.Errorf("got %v after %d polls of each slot, want ErrHeld after at most %d", err, polls, maxPolls)
		}
	})
}

// Only a slot that is in use is worth polling often.
func TestSlotWaitBacksOffDuringOutage(t *testing.T) {
	withFairSet(t, func(s *fairSet) {
		s.must(s.locker(Config{}).AcquireSlot(s.Context(), "k", 1))
		var highest atomic.Int64
		l := s.lockerOn(s.nodes, Config{Backoff: func(step int) time.Duration {
			highest.Store(max(highest.Load(), int64(step)))
			return 100 * time.Millisecond
		}})
		time.AfterFunc(150*time.Millisecond, func() { s.down(0, 1, 2) })
		_, err := l.WithMaxWait(1500*time.Millisecond).AcquireSlot(s.Context(), "k", 1)
		if !errors.Is(err, ErrNoQuorum) || highest.Load() < 5 {
			s.Errorf("got %v with backoff step %d, want ErrNoQuorum and at least step 5", err, highest.Load())
		}
	})
}

// BenchmarkSlotUse runs measureUsage on three real servers. docs/performance.md has the command and the results.
func BenchmarkSlotUse(b *testing.B) {
	for _, mean := range []time.Duration{2 * time.Millisecond, 20 * time.Millisecond, 200 * time.Millisecond} {
		for _, slots := range []int{0, 1, 3, 8} {
			b.Run(fmt.Sprintf("work=%v/slots=%d", mean, slots), func(b *testing.B) {
				_, nodes := startServers(b, 3)
				newLocker := func() *Locker { return newServerLocker(b, nodes, Config{}) }
				var u usage
				for b.Loop() {
					u = measureUsage(b, newLocker, slots, mean, max(3*time.Second, 50*mean))
				}
				b.ReportMetric(u.busy, "in-use")
				b.ReportMetric(u.least, "least-share")
				b.ReportMetric(u.longest.Seconds(), "s-longest-wait")
				b.ReportMetric(0, "ns/op")
			})
		}
	}
}
