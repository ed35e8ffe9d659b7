package turn

import (
	"fmt"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/harness/bubble"
)

// Under contention, a streak is limited to the length of the queue at its
// start.
func TestStreakIsBounded(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		clk := clock.NewSkewed(1)
		var r streak
		if r.shouldYield(clk.Now()) {
			t.Error("empty streak yields")
		}
		r = r.next(clk.Now(), 1, 5)
		time.Sleep(maxQuietStreak - time.Nanosecond)
		r.last = clk.Now()
		if r.shouldYield(clk.Now()) {
			t.Error("uncontended streak yields before its time limit")
		}
		time.Sleep(time.Nanosecond)
		r.last = clk.Now()
		if !r.shouldYield(clk.Now()) {
			t.Error("uncontended streak does not yield at its time limit")
		}
		time.Sleep(maxQuietStreak)
		if r.shouldYield(clk.Now()) {
			t.Error("streak yields although the key was free for a second")
		}
		for waiting, want := range map[int]int{0: 1, 3: 4, 100: maxStreakLeases} {
			r = r.next(clk.Now(), 2, waiting)
			length := 1
			for ; !r.shouldYield(clk.Now()) && length < 2*maxStreakLeases; length++ {
				r = r.next(clk.Now(), 1, 100)
			}
			if length != want {
				t.Errorf("%d waiters: got streak length %d, want %d", waiting, length, want)
			}
		}
		// After several streaks without a competitor, the limit is lifted.
		streaks := 0
		for ; r.limit > 0 && streaks < 100; streaks++ {
			for !r.shouldYield(clk.Now()) {
				r = r.next(clk.Now(), 1, 0)
			}
			r = r.next(clk.Now(), 1, 0)
		}
		if streaks != maxUncontended+1 {
			t.Errorf("limit lifted after %d streaks, want %d", streaks, maxUncontended+1)
		}
	})
}

// Only the first lease has a waiter. If the streak were then forgotten, no acquire would wait for the
// previous release. But a key that is mostly free needs no yield.
func TestAlternatingGoroutinesAwaitReleasesButDoNotYield(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const leases = 100 * freeEvery
		q, clk, awaited := NewQueue(), clock.NewSkewed(1), 0
		for i := range leases {
			if turn := q.Enter(t.Context(), Caller{Key: "k", Clock: clk}, clk.Now()); turn.Yield > 0 {
				t.Fatalf("lease %d must yield", i)
			}
			q.Hold("k", ended{}, clk.Now(), 1)
			if i == 0 {
				q.entries["k"].streak.hadLocalWaiter = true
			}
			if !q.Free("k", ended{}, clk.Now(), false, false) {
				awaited++
				q.Free("k", ended{}, clk.Now(), false, true)
			}
			time.Sleep(Yield / 2)
		}
		if awaited != leases/freeEvery {
			t.Errorf("got %d awaited releases, want %d", awaited, leases/freeEvery)
		}
	})
}

// ended is a Holder that has expired but is not yet marked as ended.
type ended struct{}

func (ended) HeldAt(clock.Instant) bool { return false }
func (ended) HasEnded() bool            { return false }

// A Queue remembers contention for a bounded number of idle keys.
func TestQueueRemembersContention(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		clk := clock.NewSkewed(1)
		q := NewQueue()
		cycle := func(key string, attempts int, contended bool) {
			if !q.Enter(t.Context(), Caller{Key: key, Clock: clk}, clk.Now()).Mine {
				t.Fatal("Enter did not grant the turn")
			}
			q.Hold(key, ended{}, clk.Now(), attempts)
			q.Free(key, ended{}, clk.Now(), contended, true)
		}
		cycle("quiet", 1, false)
		cycle("wanted", 2, false)
		cycle("denied", 1, true)
		if len(q.entries) != 0 || len(q.streaks) != 2 || q.streaks["denied"].limit == 0 {
			t.Fatalf("got %d entries and %d streaks, want only the 2 contended streaks", len(q.entries), len(q.streaks))
		}
		if turn := q.Enter(t.Context(), Caller{Key: "wanted", Clock: clk}, clk.Now()); !turn.Mine || turn.Yield != minYield {
			t.Error("Enter on a contended key did not grant the turn with a yield")
		}
		q.Leave("wanted")
		for i := range 10 * maxStreaks {
			cycle(fmt.Sprint(i), 2, false)
		}
		if len(q.streaks) > maxStreaks {
			t.Errorf("got %d saved streaks, want at most %d", len(q.streaks), maxStreaks)
		}
	})
}

func TestFairQueueAwaitsReleaseAndNeverYields(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		clk, q := clock.NewSkewed(1), NewFairQueue()
		for range 2 * maxStreakLeases {
			if turn := q.Enter(t.Context(), Caller{Key: "k", Clock: clk}, clk.Now()); !turn.Mine || turn.Yield != 0 {
				t.Fatalf("Enter = %+v, want the turn without a yield", turn)
			}
			q.Hold("k", ended{}, clk.Now(), 2)
			q.AddToStreak("k", ended{}, clk.Now(), 2)
			time.Sleep(maxQuietStreak)
			if q.Free("k", ended{}, clk.Now(), true, false) || !q.Free("k", ended{}, clk.Now(), true, true) {
				t.Fatal("Free did not wait for the release to finish")
			}
		}
		if len(q.entries) != 0 || len(q.streaks) != 0 {
			t.Errorf("got %d entries and %d streaks, want none", len(q.entries), len(q.streaks))
		}
	})
}
