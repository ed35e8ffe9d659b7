package redlock

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/bubble"
	"github.com/quorumlock/quorumlock/internal/random"
)

// A process that passes the gate during another's yield is not noticed there.
func TestSlotsReachProcessWithOneCaller(t *testing.T) {
	if testing.Short() {
		t.Skip("slow: only computes")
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
