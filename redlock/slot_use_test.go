package redlock

import (
	"errors"
	"fmt"
	"slices"
	"sync"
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
