package round

import (
	"context"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/harness/bubble"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/lane"
	"github.com/quorumlock/quorumlock/redlock/internal/protocol"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// idleNodes returns a set whose lanes do not run, so that the test delivers the replies.
func idleNodes(t *testing.T, count int) *Nodes {
	c, nodes := clock.System{}, make([]node.Node, count)
	voters := protocol.NewVoters(make([]string, count), protocol.Rules{Durable: true}, c.Now())
	n := NewNodes(nodes, Config{Clock: c, Voters: voters, Lane: func(int) lane.Config { return lane.Config{Clock: c} }})
	stop := make(chan struct{})
	var timeouts sync.WaitGroup
	timeouts.Go(func() { n.RunTimeouts(stop) })
	t.Cleanup(func() { close(stop); timeouts.Wait() })
	return n
}

// unsentRound returns a round that starts now.
func unsentRound(n *Nodes, kind node.OpKind) *Round {
	return n.newRound(&Spec{Op: node.Op{Kind: kind, Key: "k", Token: "t", TTL: time.Minute}, Start: n.clock.Now()})
}

// A pooled sleeper must not carry a signal over to its next call, whether the
// previous wait ended with a reply, a timeout, cancellation, or all three.
func TestReusedWaiterHasNoStaleSignal(t *testing.T) {
	n := idleNodes(t, 1)
	var all sync.WaitGroup
	for range 4 {
		all.Go(func() {
			for i := range 2000 {
				r := unsentRound(n, node.OpAcquire)
				ctx, cancel := context.WithCancel(t.Context())
				var ends sync.WaitGroup
				ends.Go(func() { r.deliver(0, &node.Reply{Vote: quorum.Granted}, r.start) })
				ends.Go(cancel)
				r.await(ctx, time.Duration(i%3)*10*time.Microsecond)
				ends.Wait()

				r = unsentRound(n, node.OpAcquire)
				ends.Go(func() {
					runtime.Gosched()
					r.deliver(0, &node.Reply{Vote: quorum.Granted}, r.start)
				})
				r.await(t.Context(), time.Minute)
				if r.vote(0) == quorum.Pending {
					t.Error("await returned before the round was decided")
					return
				}
				ends.Wait()
			}
		})
	}
	all.Wait()
	if n.timeouts.ring.next != &n.timeouts.ring {
		t.Error("a waiter is still registered after all calls have returned")
	}
}

// Each wait has its own deadline. Interrupt does not end the wait for a round that is
// Uninterrupted, such as a release.
func TestWaitersHaveIndependentDeadlines(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := idleNodes(t, 1)
		begun := n.clock.Now()
		took := func(limit time.Duration, interruptible bool) chan time.Duration {
			ended := make(chan time.Duration, 1)
			go func() {
				n.newRound(&Spec{Start: begun, Timeout: limit, Uninterrupted: !interruptible}).Wait(t.Context())
				ended <- n.clock.Now().Lower(begun)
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
		n.Interrupt()
		if got := <-long; got != 2*time.Second {
			t.Errorf("wait ended after %v, want 2s (at Interrupt)", got)
		}
		if got := <-took(time.Hour, true); got != 2*time.Second {
			t.Errorf("wait started after Interrupt ended at %v, want 2s (immediately)", got)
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
	r := unsentRound(idleNodes(t, 3), node.OpAcquire)
	if !r.setWaiter(signal) {
		t.Fatal("setWaiter = false before any vote, want true")
	}
	for i := range 3 {
		r.deliver(i, &node.Reply{Vote: quorum.Denied}, r.start)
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
	signal := make(chan struct{}, 1)
	r := unsentRound(idleNodes(t, 3), node.OpRelease)
	for i := range 3 {
		r.markReleaseWithdrawn(i)
	}
	if r.setWaiter(signal) {
		t.Error("setWaiter = true with all releases withdrawn, want false")
	}
	if outcome, _ := r.finish(); outcome != quorum.Won {
		t.Errorf("got outcome %v, want Won", outcome)
	}
	if len(signal) > 0 {
		t.Error("finish signaled a waiter that was not registered")
	}
}
