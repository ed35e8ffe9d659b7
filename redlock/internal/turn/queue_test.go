package turn

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/clock"
)

// Where others are known to want the key, a streak is as long as the line was when it
// began.
func TestARowEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		clk := clock.NewSkewed(1)
		var r streak
		if r.shouldYield(clk.Now()) {
			t.Error("over before it began")
		}
		r = r.next(clk.Now(), 1, 5)
		time.Sleep(maxQuietStreak - time.Nanosecond)
		if r.last = clk.Now(); r.shouldYield(clk.Now()) {
			t.Error("a streak without rivals is over too soon")
		}
		time.Sleep(time.Nanosecond)
		if r.last = clk.Now(); !r.shouldYield(clk.Now()) {
			t.Error("a streak without rivals is not over")
		}
		time.Sleep(maxQuietStreak)
		if r.shouldYield(clk.Now()) {
			t.Error("others have had a second, and shall go first")
		}
		for waiting, want := range map[int]int{0: 1, 3: 4, 100: maxStreakLeases} {
			r = r.next(clk.Now(), 2, waiting)
			length := 1
			for ; !r.shouldYield(clk.Now()) && length < 2*maxStreakLeases; length++ {
				r = r.next(clk.Now(), 1, 100)
			}
			if length != want {
				t.Errorf("with %d in line a streak is %d long, want %d", waiting, length, want)
			}
		}
		// Nobody comes any more: after some streaks there are no rivals.
		streaks := 0
		for ; r.limit > 0 && streaks < 100; streaks++ {
			for !r.shouldYield(clk.Now()) {
				r = r.next(clk.Now(), 1, 0)
			}
			r = r.next(clk.Now(), 1, 0)
		}
		if streaks != maxUncontended+1 {
			t.Errorf("rivals were waited for in %d streaks, want %d", streaks, maxUncontended+1)
		}
	})
}

// ended is a Holder that has expired but is not yet marked as ended.
type ended struct{}

func (ended) HeldAt(clock.Instant) bool { return false }
func (ended) HasEnded() bool            { return false }

// A queue remembers rivals of keys that nobody here wants at the moment, but not of any
// number of keys.
func TestAQueueRemembersRivals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		clk := clock.NewSkewed(1)
		q := NewQueue()
		cycle := func(key string, attempts int, met bool) {
			if !q.Enter(t.Context(), nil, key, clk, clk.Now()).Mine {
				t.Fatal("it is nobody's turn")
			}
			q.Hold(key, ended{}, clk.Now(), attempts)
			q.Free(key, ended{}, clk.Now(), met, true)
		}
		cycle("quiet", 1, false)
		cycle("wanted", 2, false)
		cycle("met", 1, true)
		if len(q.entries) != 0 || len(q.streaks) != 2 || q.streaks["met"].limit == 0 {
			t.Fatalf("%d entries and rivals of %d keys are kept, want those with rivals", len(q.entries), len(q.streaks))
		}
		if turn := q.Enter(t.Context(), nil, "wanted", clk, clk.Now()); !turn.Mine || turn.Yield != Yield {
			t.Error("rivals are forgotten at once")
		}
		q.Leave("wanted")
		for i := range 10 * maxStreaks {
			cycle(fmt.Sprint(i), 2, false)
		}
		if len(q.streaks) > maxStreaks {
			t.Errorf("rivals of %d keys are kept, want %d at most", len(q.streaks), maxStreaks)
		}
	})
}
