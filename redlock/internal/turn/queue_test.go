package turn

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/clock"
)

// Where others are known to want the key, a row is as long as the line was when it
// began.
func TestARowEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		clk := clock.NewSkewed(1)
		var r handoffs
		if r.over(clk.Now()) {
			t.Error("over before it began")
		}
		r = r.next(clk.Now(), 1, 5)
		time.Sleep(quiet - time.Nanosecond)
		if r.last = clk.Now(); r.over(clk.Now()) {
			t.Error("a row without rivals is over too soon")
		}
		time.Sleep(time.Nanosecond)
		if r.last = clk.Now(); !r.over(clk.Now()) {
			t.Error("a row without rivals is not over")
		}
		time.Sleep(quiet)
		if r.over(clk.Now()) {
			t.Error("others have had a second, and shall go first")
		}
		for waiting, want := range map[int]int{0: 1, 3: 4, 100: longest} {
			r = r.next(clk.Now(), 2, waiting)
			length := 1
			for ; !r.over(clk.Now()) && length < 2*longest; length++ {
				r = r.next(clk.Now(), 1, 100)
			}
			if length != want {
				t.Errorf("with %d in line a row is %d long, want %d", waiting, length, want)
			}
		}
		// Nobody comes any more: after some rows there are no rivals.
		rows := 0
		for ; r.limit > 0 && rows < 100; rows++ {
			for !r.over(clk.Now()) {
				r = r.next(clk.Now(), 1, 0)
			}
			r = r.next(clk.Now(), 1, 0)
		}
		if rows != fruitless+1 {
			t.Errorf("rivals were waited for in %d rows, want %d", rows, fruitless+1)
		}
	})
}

// ended is a lease that has ended by the time it is asked.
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
		if len(q.entries) != 0 || len(q.rivalry) != 2 || q.rivalry["met"].limit == 0 {
			t.Fatalf("%d entries and rivals of %d keys are kept, want those with rivals", len(q.entries), len(q.rivalry))
		}
		if turn := q.Enter(t.Context(), nil, "wanted", clk, clk.Now()); !turn.Mine || turn.Yield != Yield {
			t.Error("rivals are forgotten at once")
		}
		q.Leave("wanted")
		for i := range 10 * maxRivalry {
			cycle(fmt.Sprint(i), 2, false)
		}
		if len(q.rivalry) > maxRivalry {
			t.Errorf("rivals of %d keys are kept, want %d at most", len(q.rivalry), maxRivalry)
		}
	})
}
