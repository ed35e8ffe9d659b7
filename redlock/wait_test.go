package redlock

import (
	"context"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/bubble"
	"github.com/quorumlock/quorumlock/internal/harness/nodetest"
	"github.com/quorumlock/quorumlock/quorum"
)

// waitingLocker returns a minimal Locker that can only wait for rounds.
func waitingLocker(t *testing.T) *Locker {
	l := &Locker{core: &core{clock: clock.System{}, waiters: newWaiters(clock.System{}), lifetime: newLifetime()}}
	stop := make(chan struct{})
	l.group.Go(func() error { l.waiters.run(stop); return nil })
	t.Cleanup(func() { close(stop); l.group.Wait() })
	return l
}

// A pooled waiter must not carry a signal over to its next call, whether the
// previous wait ended with a reply, a timeout, cancellation, or all three.
func TestReusedWaiterHasNoStaleSignal(t *testing.T) {
	l := waitingLocker(t)
	var all sync.WaitGroup
	for range 4 {
		all.Go(func() {
			for i := range 2000 {
				r := newRound(1, acquireOp("k", "t", time.Minute), l.clock.Now())
				ctx, cancel := context.WithCancel(t.Context())
				var ends sync.WaitGroup
				ends.Go(func() { r.Deliver(0, &Reply{Vote: quorum.Granted}, r.start) })
				ends.Go(cancel)
				l.awaitRound(ctx, r, time.Duration(i%3)*10*time.Microsecond)
				ends.Wait()

				r = newRound(1, r.op, l.clock.Now())
				ends.Go(func() {
					runtime.Gosched()
					r.Deliver(0, &Reply{Vote: quorum.Granted}, r.start)
				})
				l.awaitRound(t.Context(), r, time.Minute)
				if r.vote(0) == quorum.Pending {
					t.Error("awaitRound returned before the round was decided")
					return
				}
				ends.Wait()
			}
		})
	}
	all.Wait()
	if l.waiters.ring.next != &l.waiters.ring {
		t.Error("a waiter is still registered after all calls have returned")
	}
}

// Each wait has its own deadline. Closing the Locker ends a wait early only if
// wakeOnClose is set, which is not the case for releases.
func TestWaitersHaveIndependentDeadlines(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l := waitingLocker(t)
		begun := l.clock.Now()
		took := func(limit time.Duration, wakeOnClose bool) chan time.Duration {
			ended := make(chan time.Duration, 1)
			go func() {
				l.awaitRoundOrStop(newRound(1, acquireOp("k", "t", time.Minute), begun), limit, wakeOnClose, nil, nil)
				ended <- l.clock.Now().Lower(begun)
			}()
			synctest.Wait()
			return ended
		}
		long, short, between := took(time.Minute, true), took(time.Second, true), took(2*time.Second, false)
		release, late := took(time.Hour, false), took(-time.Second, true)
		for want, ended := range map[time.Duration]chan time.Duration{0: late, time.Second: short, 2 * time.Second: between} {
			if got := <-ended; got != want {
				t.Errorf("wait ended after %v, want %v", got, want)
			}
		}
		l.waiters.close()
		if got := <-long; got != 2*time.Second {
			t.Errorf("wait ended after %v, want 2s (when the Locker closed)", got)
		}
		if got := <-took(time.Hour, true); got != 2*time.Second {
			t.Errorf("wait started after close ended at %v, want 2s (immediately)", got)
		}
		if got := <-release; got != time.Hour {
			t.Errorf("wait for a release ended after %v, want 1h", got)
		}
	})
}

// A round signals its waiter once, when it is decided. After that, setWaiter
// returns false and sends no signal.
func TestRoundSignalsWaiterOnce(t *testing.T) {
	signal := make(chan struct{}, 1)
	r := newRound(3, acquireOp("k", "t", time.Minute), clock.System{}.Now())
	if !r.setWaiter(signal) {
		t.Fatal("setWaiter = false before any vote, want true")
	}
	for i := range 3 {
		r.Deliver(i, &Reply{Vote: quorum.Denied}, r.start)
		if want := min(1, i); len(signal) != want {
			t.Errorf("after %d replies: got %d signals, want %d", i+1, len(signal), want)
		}
	}
	<-signal
	if r.setWaiter(signal) || len(signal) > 0 {
		t.Error("setWaiter accepted or signaled a waiter after the round was decided")
	}
}

// If no node has anything to release, the round is complete before the wait
// starts. The votes that finish counts later must not signal the waiter, which
// another call may be using by then.
func TestCompletedRoundDoesNotSignalWaiter(t *testing.T) {
	l := newLocker(t, []Node{grantingNode("1"), grantingNode("2"), grantingNode("3")}, Config{})
	signal := make(chan struct{}, 1)
	r := newRound(3, releaseOp("k", "t"), l.clock.Now())
	for i := range 3 {
		r.deferVote(i)
	}
	if r.setWaiter(signal) {
		t.Error("setWaiter = true with all votes deferred, want false")
	}
	if outcome, _ := r.finish(l.lanes); outcome != quorum.Won {
		t.Errorf("got outcome %v, want Won", outcome)
	}
	if len(signal) > 0 {
		t.Error("finish signaled a waiter that was not registered")
	}
}

func TestZeroBackoffSetsNoExpiredTimer(t *testing.T) {
	for _, fair := range []bool{false, true} {
		bubble.Test(t, func(t *testing.T) {
			mem, nodes := memNodes(3)
			for _, n := range mem {
				n.Set(func(b *nodetest.Behaviour) { b.Lag = time.Millisecond })
			}
			c := positiveClock{clock.NewSkewed(1), t}
			cfg := Config{Clock: c, Fair: fair, Backoff: func(int) time.Duration { return 0 }}
			held := mustWaitForLock(t, newLocker(t, nodes, cfg))
			time.AfterFunc(20*time.Millisecond, func() { held.Release(context.Background()) })
			mustWaitForLock(t, newLocker(t, nodes, cfg))
			if err := clock.Sleep(t.Context(), c, 0); err != nil {
				t.Error(err)
			}
		})
	}
}
