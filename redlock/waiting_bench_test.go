package redlock

import (
	"cmp"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/bubble"
	"github.com/quorumlock/quorumlock/internal/random"
)

// The tests in this file are also the benchmark for tuning package turn. They run in virtual time,
// so they need no quiet machine. This prints their figures:
//
//	go test ./redlock -run TestWaiting -v

// nearTrip is the round trip within a zone.
const nearTrip = 250 * time.Microsecond

// medians runs f in several bubbles, each with other random numbers, and returns the median of each figure.
func medians(t *testing.T, f func(*memDeployment) []float64) (figures []float64) {
	if raceEnabled() {
		t.Skip("the race detector shuffles goroutines, which changes the figures")
	}
	runs := make([][]float64, 5)
	if testing.Short() {
		runs = runs[:1]
	}
	for i := range runs {
		bubble.Test(t, func(t *testing.T) { runs[i] = f(newMemDeployment(t)) })
	}
	for i := range runs[0] {
		slices.SortFunc(runs, func(a, b []float64) int { return cmp.Compare(a[i], b[i]) })
		figures = append(figures, runs[len(runs)/2][i])
	}
	return figures
}

// A waiter waits for many keys, which are released one by one within 0.3 s after the hold.
func TestWaitingWakeUp(t *testing.T) {
	for _, test := range []struct {
		nodes, keys int
		hold        time.Duration
		lag, polls  float64 // limits for the median in ms, and for the operations in the last second
	}{
		{5, 300, time.Second, 21, 75},
		{1, 300, time.Second, 21, 40},
		{5, 40, 16 * time.Second, 110, 45},
	} {
		t.Run(fmt.Sprintf("nodes=%d,hold=%v", test.nodes, test.hold), func(t *testing.T) {
			if testing.Short() && test.hold > time.Second {
				t.Skip("slow: only computes")
			}
			got := medians(t, func(d *memDeployment) []float64 {
				d.mem = d.mem[:test.nodes]
				holder, waiter := d.locker(Config{TTL: 30 * time.Second}, nearTrip), d.locker(Config{}, nearTrip)
				lags := make([]float64, test.keys)
				var calls sync.WaitGroup
				for i := range lags {
					calls.Go(func() {
						held, hold := acquire(d.t, holder, fmt.Sprint(i)), test.hold+random.N(300*time.Millisecond)
						released := time.Now().Add(hold)
						time.AfterFunc(hold, func() { held.Release(d.t.Context()) })
						if _, err := waiter.Acquire(d.t.Context(), held.Key()); err != nil {
							d.t.Error(err)
						}
						lags[i] = time.Since(released).Seconds() * 1000
					})
				}
				time.Sleep(test.hold - time.Second + nearTrip) // the holder's own acquires do not count
				before := operationsOn(d.mem)
				time.Sleep(time.Second - nearTrip)
				polls := float64(operationsOn(d.mem)-before) / float64(test.keys)
				calls.Wait()
				slices.Sort(lags)
				return []float64{lags[test.keys/2], polls}
			})
			t.Logf("wake-up after %.1f ms; %.0f operations in the last second", got[0], got[1])
			if got[0] > test.lag || got[1] > test.polls {
				t.Errorf("want at most %v ms and %v operations", test.lag, test.polls)
			}
		})
	}
}

// A rush is a number of Lockers whose goroutines take turns with one key.
type rush struct {
	lockers, goroutines int
	slots               int           // if positive, the key is a semaphore on three nodes
	work                time.Duration // the mean; it varies by half
	rtt, lastRTT        time.Duration // added to nearTrip for all Lockers, and for the last one
}

// run returns the share of the time for which the key or the slots were in use, the longest wait
// in ms, the turns of the Locker with the fewest relative to the mean, and the operations per turn.
func (r rush) run(d *memDeployment) []float64 {
	do, span := lockOf, min(600*max(r.work, r.rtt, r.lastRTT), 20*time.Second)
	if r.slots > 0 {
		do, d.mem = slotOf(r.slots), d.mem[:3]
	}
	var lockers []*Locker
	for range r.lockers - 1 {
		lockers = append(lockers, d.locker(Config{}, nearTrip+r.rtt))
	}
	lockers = append(lockers, d.locker(Config{}, nearTrip+r.rtt+r.lastRTT))
	var (
		mu              sync.Mutex // guards the variables below
		worked, longest time.Duration
		total           float64
		turns           = make([]float64, r.lockers)
	)
	end := time.Now().Add(span)
	var calls sync.WaitGroup
	for n := range r.lockers * r.goroutines {
		calls.Go(func() {
			for called := time.Now(); called.Before(end); called = time.Now() {
				err := do(d.t.Context(), lockers[n%r.lockers], func() {
					waited, work := time.Since(called), max(0, min(r.work/2+random.N(r.work), time.Until(end)))
					time.Sleep(work)
					mu.Lock()
					defer mu.Unlock()
					worked, longest = worked+work, max(longest, waited)
					turns[n%r.lockers]++
					total++
				})
				if err != nil {
					d.t.Error(err)
					return
				}
			}
		})
	}
	calls.Wait()
	inUse := float64(worked) / float64(span) / float64(max(r.slots, 1))
	return []float64{inUse, longest.Seconds() * 1000, slices.Min(turns) * float64(r.lockers) / total, float64(operationsOn(d.mem)) / total}
}

func TestWaitingKeepsKeyInUse(t *testing.T) {
	const ms = time.Millisecond
	for _, test := range []struct {
		name string
		rush
		quick                             bool
		inUse, longest, least, operations float64 // limits for the results of rush.run
	}{
		{"2 clients", rush{2, 1, 0, 5 * ms, 0, 0}, true, 0.74, 150, 0.9, 16},
		{"8 clients", rush{8, 1, 0, 5 * ms, 0, 0}, false, 0.8, 450, 0.6, 20},
		{"32 clients", rush{32, 1, 0, 5 * ms, 0, 0}, false, 0.86, 1200, 0.3, 46},
		{"2 clients, 2 ms", rush{2, 1, 0, 5 * ms, 2 * ms, 0}, false, 0.38, 110, 0.8, 14},
		{"8 clients, 2 ms", rush{8, 1, 0, 5 * ms, 2 * ms, 0}, false, 0.45, 700, 0.5, 23},
		{"2 clients, 30 ms", rush{2, 1, 0, 5 * ms, 30 * ms, 0}, false, 0.05, 500, 0.9, 14},
		{"8 clients, 30 ms", rush{8, 1, 0, 5 * ms, 30 * ms, 0}, false, 0.05, 4500, 0.5, 28},
		{"one of 6 at 2 ms", rush{6, 1, 0, 20 * ms, 0, 2 * ms}, false, 0.87, 1200, 0.7, 30},
		{"one of 6 at 30 ms", rush{6, 1, 0, 20 * ms, 0, 30 * ms}, false, 0.75, 3500, 0.15, 30},
		{"one of 3 at 30 ms", rush{3, 1, 0, 5 * ms, 0, 30 * ms}, false, 0.5, 3000, 0.04, 17},
		{"1 slot, 200 ms work", rush{4, 4, 1, 200 * ms, 0, 0}, false, 0.95, 12000, 0.4, 270},
		{"1 slot, 20 ms work", rush{4, 4, 1, 20 * ms, 0, 0}, true, 0.85, 3000, 0.4, 75},
		{"3 slots, 20 ms work", rush{4, 4, 3, 20 * ms, 0, 0}, false, 0.92, 1200, 0.4, 50},
		{"3 slots, 2 ms work", rush{4, 4, 3, 2 * ms, 0, 0}, false, 0.56, 300, 0.6, 14},
		{"8 slots, 2 ms work", rush{4, 4, 8, 2 * ms, 0, 0}, false, 0.52, 150, 0.6, 16},
	} {
		t.Run(test.name, func(t *testing.T) {
			if testing.Short() && !test.quick {
				t.Skip("slow: only computes")
			}
			const format = "in use %.2f, longest wait %.0f ms, least share %.2f, %.0f operations per turn"
			got := medians(t, test.run)
			t.Logf(format, got[0], got[1], got[2], got[3])
			if got[0] < test.inUse || got[1] > test.longest || got[2] < test.least || got[3] > test.operations {
				t.Errorf("want at worst: "+format, test.inUse, test.longest, test.least, test.operations)
			}
		})
	}
}
