package redlock

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/clock"
)

// A stallingClock delays the next caller of NewTimer, as if its goroutine had been
// descheduled just before it started to wait.
type stallingClock struct {
	clock.Clock
	stall chan time.Duration
}

func (c stallingClock) NewTimer(d time.Duration) clock.Timer {
	timer := c.Clock.NewTimer(d)
	select {
	case stall := <-c.stall:
		time.Sleep(stall)
	default:
	}
	return timer
}

// A TryAcquire that waits for two other calls, and times out during the second,
// returns the result of the first instead of ErrNoQuorum.
func TestTryAcquireTimeoutReturnsEarlierResult(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const timeout = 50 * time.Millisecond
		mem, nodes := memNodes(3)
		c := stallingClock{clock.NewSkewed(1), make(chan time.Duration, 1)}
		l := newLocker(t, nodes, Config{NodeTimeout: timeout, Clock: c})
		cycle(t, l, "connected")
		synctest.Wait()
		steal(mem)
		slow(mem, 30*time.Millisecond)

		// The other calls run from 0 to 30 ms and from 35 to 65 ms.
		start := time.Now()
		go l.TryAcquire(t.Context(), "k")
		time.AfterFunc(35*time.Millisecond, func() { l.TryAcquire(t.Context(), "k") })
		synctest.Wait()
		c.stall <- 40 * time.Millisecond
		_, err := l.TryAcquire(t.Context(), "k")
		if !errors.Is(err, ErrHeld) || errors.Is(err, ErrNoQuorum) {
			t.Errorf("TryAcquire = %v, want ErrHeld", err)
		}
		if elapsed := time.Since(start); elapsed != timeout {
			t.Errorf("TryAcquire took %v, want %v", elapsed, timeout)
		}
	})
}
