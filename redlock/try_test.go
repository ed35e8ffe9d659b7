package redlock

import (
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/bubble"
	"github.com/quorumlock/quorumlock/internal/harness/nodetest"
	"github.com/quorumlock/quorumlock/internal/harness/respfake"
)

// A TryAcquire that starts after another client has released the key must
// succeed. It must not share the result of an earlier call on the same Locker
// whose denials are still in flight.
func TestTryAcquireAfterReleaseIgnoresEarlierDenial(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		servers, nodes := respNodes(t, 3, respfake.Options{})
		l, other := newLocker(t, nodes, Config{}), newLocker(t, nodes, Config{})
		cycle(t, l, "connected")
		held := acquire(t, other, "k")
		synctest.Wait() // no lane is busy
		setReplyLag(servers, 20*time.Millisecond)
		early := make(chan error, 1)
		go func() {
			_, err := l.TryAcquire(t.Context(), "k")
			early <- err
		}()
		synctest.Wait() // the denials are now in flight
		setReplyLag(servers, 0)
		if err := held.Release(t.Context()); err != nil {
			t.Fatal(err)
		}
		select {
		case err := <-early:
			t.Fatalf("test is ineffective: the first TryAcquire already returned %v", err)
		default:
		}
		lease, err := l.TryAcquire(t.Context(), "k")
		if err != nil {
			t.Fatalf("TryAcquire after the release = %v, want nil", err)
		}
		if err := <-early; !errors.Is(err, ErrHeld) {
			t.Errorf("TryAcquire before the release = %v, want ErrHeld", err)
		}
		synctest.Wait()
		holding := 0
		for _, s := range servers {
			if tokenOn(s, "k") == lease.Token() {
				holding++
			}
		}
		if holding < 2 {
			t.Errorf("%d of 3 nodes hold the lease, want at least 2", holding)
		}
	})
}

// The nodes take most of NodeTimeout to reply, so calls that wait for the first
// have too little time for their own round. They must return the first call's
// ErrHeld instead of ErrNoQuorum.
func TestTryAcquireOnSlowNodesSharesErrHeld(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(3)
		l := newLocker(t, nodes, Config{NodeTimeout: 50 * time.Millisecond})
		putForeignLock(mem)
		delayReplies(mem, 40*time.Millisecond)
		synctest.Wait()
		var all sync.WaitGroup
		for i := range 3 {
			all.Go(func() {
				time.Sleep(time.Duration(i) * time.Millisecond)
				begun := time.Now()
				if _, err := l.TryAcquire(t.Context(), "k"); !errors.Is(err, ErrHeld) || errors.Is(err, ErrNoQuorum) {
					t.Errorf("call %d: got %v, want ErrHeld", i+1, err)
				}
				if took := time.Since(begun); took > l.nodeTimeout {
					t.Errorf("call %d took %v, want at most NodeTimeout", i+1, took)
				}
			})
		}
		all.Wait()
	})
}

// Resume takes several rounds, but a TryAcquire that waits for it must still
// return within NodeTimeout.
func TestTryAcquireLimitsWaitForResume(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(3)
		l := newLocker(t, nodes, Config{Fenced: true, NodeTimeout: 50 * time.Millisecond})
		lease := acquire(t, l, "k")
		synctest.Wait()
		token, err := lease.HandOver()
		if err != nil {
			t.Fatal(err)
		}
		delayReplies(mem, 45*time.Millisecond)
		resumed := make(chan error, 1)
		go func() {
			_, err := l.Resume(t.Context(), "k", token)
			resumed <- err
		}()
		synctest.Wait()
		begun := time.Now()
		if _, err := l.TryAcquire(t.Context(), "k"); !errors.Is(err, ErrHeld) || time.Since(begun) > l.nodeTimeout {
			t.Errorf("TryAcquire took %v and returned %v, want ErrHeld within NodeTimeout", time.Since(begun), err)
		}
		if err := <-resumed; err != nil {
			t.Errorf("Resume: %v", err)
		}
	})
}

// If no node replies, every concurrent call must return ErrNoQuorum, not
// ErrHeld.
func TestConcurrentTriesOnHungNodesReturnErrNoQuorum(t *testing.T) {
	for range 20 {
		bubble.Test(t, func(t *testing.T) {
			mem, nodes := memNodes(3)
			l := newLocker(t, nodes, Config{NodeTimeout: 50 * time.Millisecond})
			synctest.Wait()
			for _, n := range mem {
				defer n.Stop()()
			}
			var all sync.WaitGroup
			for range 8 {
				all.Go(func() {
					if _, err := l.TryAcquire(t.Context(), "k"); !errors.Is(err, ErrNoQuorum) {
						t.Errorf("got %v, want ErrNoQuorum", err)
					}
				})
			}
			all.Wait()
		})
	}
}

// longAndShortViews returns three nodes and two views of one Locker. The
// NodeTimeout of short is a tenth that of long.
func longAndShortViews(t *testing.T) (mem []*nodetest.Node, long, short *Locker) {
	t.Helper()
	mem, nodes := memNodes(3)
	long = newLocker(t, nodes, Config{})
	short, err := long.WithTTL(time.Second)
	if err != nil {
		t.Fatal(err)
	}
	return mem, long, short
}

// A TryAcquire returns within its own NodeTimeout, even while it waits for a
// call with a longer one.
func TestTryAcquireKeepsItsOwnNodeTimeout(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem, long, short := longAndShortViews(t)
		synctest.Wait()
		for _, n := range mem {
			defer n.Stop()()
		}
		go long.TryAcquire(t.Context(), "k")
		synctest.Wait()
		begun := time.Now()
		_, err := short.TryAcquire(t.Context(), "k")
		var why *AttemptError
		if !errors.Is(err, ErrNoQuorum) || !errors.As(err, &why) || len(why.Votes) != 3 || time.Since(begun) > short.nodeTimeout {
			t.Errorf("TryAcquire took %v (limit %v) and returned %v, want ErrNoQuorum with 3 votes", time.Since(begun), short.nodeTimeout, err)
		}
	})
}

// A TryAcquire must not share the failure of a call that timed out with a
// shorter NodeTimeout.
func TestTryAcquireIgnoresShorterTimeoutOfOtherCall(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem, long, short := longAndShortViews(t)
		cycle(t, long, "k")
		for _, n := range mem {
			n.Set(func(b *nodetest.Behaviour) { b.Lag = 60 * time.Millisecond })
		}
		for round := range 20 { // repeat, because waiting calls proceed in random order
			key := fmt.Sprint("k", round)
			var shortCalls sync.WaitGroup
			for range 2 {
				shortCalls.Go(func() { short.TryAcquire(t.Context(), key) })
				time.Sleep(20 * time.Millisecond)
			}
			lease, err := long.TryAcquire(t.Context(), key)
			if err != nil {
				t.Fatalf("round %d: %v", round, err)
			}
			lease.Release(t.Context())
			shortCalls.Wait()
		}
	})
}

func setReplyLag(servers []*respfake.Server, d time.Duration) {
	for _, s := range servers {
		s.Lag(d)
	}
}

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
	bubble.Test(t, func(t *testing.T) {
		const timeout = 50 * time.Millisecond
		mem, nodes := memNodes(3)
		c := stallingClock{clock.NewSkewed(1), make(chan time.Duration, 1)}
		l := newLocker(t, nodes, Config{NodeTimeout: timeout, Clock: c})
		cycle(t, l, "connected")
		synctest.Wait()
		putForeignLock(mem)
		delayReplies(mem, 30*time.Millisecond)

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
