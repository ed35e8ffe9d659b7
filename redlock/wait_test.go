package redlock

import (
	"context"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
)

// waitingLocker has what a wait needs, and nothing else.
func waitingLocker(t *testing.T) *Locker {
	l := &Locker{core: &core{clock: clock.System{}, waiters: newWaiters(clock.System{}), lifetime: newLifetime()}}
	stop := make(chan struct{})
	l.group.Go(func() error { l.waiters.run(stop); return nil })
	t.Cleanup(func() { close(stop); l.group.Wait() })
	return l
}

// A waiter that has served one call wakes the next one for nothing of the first's, whatever
// has ended that: an answer, its time, its context, or all of them at once.
func TestAWaiterWakesNobodyForAnother(t *testing.T) {
	l := waitingLocker(t)
	var all sync.WaitGroup
	for range 4 {
		all.Go(func() {
			for i := range 2000 {
				r := newRound(1, acquireOp("k", "t", time.Minute), l.clock.Now())
				ctx, cancel := context.WithCancel(t.Context())
				var ends sync.WaitGroup
				ends.Go(func() { r.Answer(0, &Reply{Vote: quorum.Granted}, r.start) })
				ends.Go(cancel)
				l.awaitRound(ctx, r, time.Duration(i%3)*10*time.Microsecond)
				ends.Wait()

				r = newRound(1, r.op, l.clock.Now())
				ends.Go(func() {
					runtime.Gosched()
					r.Answer(0, &Reply{Vote: quorum.Granted}, r.start)
				})
				l.awaitRound(t.Context(), r, time.Minute)
				if r.vote(0) == quorum.Pending {
					t.Error("a wait has ended before its round was decided")
					return
				}
				ends.Wait()
			}
		})
	}
	all.Wait()
	if l.waiters.ring.next != &l.waiters.ring {
		t.Error("somebody is to be told though nobody waits")
	}
}

// Whoever waits does so for his own time, whatever others have; and not once the Locker
// closes, unless it is for a release.
func TestEveryWaitHasItsOwnEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := waitingLocker(t)
		begun := l.clock.Now()
		took := func(limit time.Duration, opens bool) chan time.Duration {
			ended := make(chan time.Duration, 1)
			go func() {
				l.awaitRoundOrStop(newRound(1, acquireOp("k", "t", time.Minute), begun), limit, opens, nil, nil)
				ended <- l.clock.Now().Lower(begun)
			}()
			synctest.Wait()
			return ended
		}
		long, short, between := took(time.Minute, true), took(time.Second, true), took(2*time.Second, false)
		release, late := took(time.Hour, false), took(-time.Second, true)
		for want, ended := range map[time.Duration]chan time.Duration{0: late, time.Second: short, 2 * time.Second: between} {
			if got := <-ended; got != want {
				t.Errorf("it has waited for %v, want %v", got, want)
			}
		}
		l.waiters.close()
		if got := <-long; got != 2*time.Second {
			t.Errorf("it has ended %v after the beginning, want it to end with the Locker, after 2s", got)
		}
		if got := <-took(time.Hour, true); got != 2*time.Second {
			t.Errorf("a wait that begins then ends after %v", got)
		}
		if got := <-release; got != time.Hour {
			t.Errorf("a release has been waited for for %v, want 1h", got)
		}
	})
}

// Who begins to wait when a round has been decided is not told of it any more, and
// need not be.
func TestARoundTellsOnceThatItHasDecided(t *testing.T) {
	told := make(chan struct{}, 1)
	r := newRound(3, acquireOp("k", "t", time.Minute), clock.System{}.Now())
	if !r.setWaiter(told) {
		t.Fatal("decided without a vote")
	}
	for i := range 3 {
		r.Answer(i, &Reply{Vote: quorum.Denied}, r.start)
		if want := min(1, i); len(told) != want {
			t.Errorf("after %d answers it has told %d times, want %d", i+1, len(told), want)
		}
	}
	<-told
	if r.setWaiter(told) || len(told) > 0 {
		t.Error("it can be waited for, though it has been decided")
	}
}

// A release that no node needs to be told of is over before it is waited for, and what
// finish counts afterwards wakes nobody, who would be another's by then.
func TestARoundThatWasOverTellsNobody(t *testing.T) {
	l := newLocker(t, []Node{willing("1"), willing("2"), willing("3")}, Config{})
	told := make(chan struct{}, 1)
	r := newRound(3, releaseOp("k", "t"), l.clock.Now())
	for i := range 3 {
		r.deferVote(i)
	}
	if r.setWaiter(told) {
		t.Error("it is to be waited for, though nothing is missing")
	}
	if outcome, _ := r.finish(l.lanes); outcome != quorum.Won {
		t.Errorf("it is %v", outcome)
	}
	if len(told) > 0 {
		t.Error("it has told that it has decided")
	}
}
