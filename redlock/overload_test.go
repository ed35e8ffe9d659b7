package redlock

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/bubble"
	"github.com/quorumlock/quorumlock/redlock/internal/turn"
)

// The last reader of a group is canceled during its attempt.
func TestSharedGroupLeavesQueuesIfLastReaderFails(t *testing.T) {
	withFairSet(t, func(s *fairSet) {
		lease, l := s.hold(), s.locker(Config{Name: "readers"})
		first, last := s.wait(l.AcquireShared), s.wait(l.AcquireShared)
		writer := s.wait(s.locker(Config{Name: "writer"}).Acquire)
		s.release(lease)
		lease = s.wantServed(first, 3*fairRTT)
		time.Sleep(fairRTT / 4)
		last.cancel()
		<-last.done
		if !errors.Is(last.err, context.Canceled) {
			s.Fatalf("got %v, want Canceled", last.err)
		}
		time.Sleep(10 * fairRTT)
		s.wantQueue("writer")
		s.release(lease)
		s.release(s.wantServed(writer, 3*fairRTT))
		s.wantKeys()
	})
}

// A new holder makes the waiter try one node first. The usual one hangs, but no attempt
// has timed out on it yet.
func TestPollingPassesOverHungFirstNode(t *testing.T) {
	withFairSet(t, func(s *fairSet) {
		const pause = 10 * time.Millisecond
		l := s.lockerOn(s.nodes, Config{NodeTimeout: 2 * time.Second, Backoff: func(int) time.Duration { return pause }})
		holdFor := func(holder string, d time.Duration) {
			for _, n := range s.mem {
				n.Put("k", holder, d)
			}
		}
		holdFor("first", time.Minute)
		defer s.mem[turn.FirstNode("k", len(s.mem))].Stop()()
		c := s.wait(l.Acquire)
		time.Sleep(10 * pause)
		holdFor("second", 3*pause)
		time.Sleep(3 * pause)
		s.wantServed(c, pause+4*fairRTT)
	})
}

// Two nodes hang, and the key expires on two others before it does on the fifth.
func TestPollingGivesUpSplitVoteBeforeNodeTimeout(t *testing.T) {
	withFairSet(t, func(s *fairSet) {
		const pause, split = 10 * time.Millisecond, 100 * time.Millisecond
		for _, n := range s.mem {
			n.Put("k", "foreign", time.Minute)
		}
		l := s.lockerOn(s.nodes, Config{NodeTimeout: 2 * time.Second, Backoff: func(int) time.Duration { return pause }})
		c := s.wait(l.Acquire)
		defer s.mem[0].Stop()()
		defer s.mem[1].Stop()()
		s.mem[2].Put("k", "foreign", time.Millisecond)
		s.mem[3].Put("k", "foreign", time.Millisecond)
		s.mem[4].Put("k", "foreign", split)
		time.Sleep(split)
		s.wantWaiting(c)
		s.wantServed(c, l.nodeTimeout/4)
	})
}

// Nodes that hang send no reply whose latency would show that they are slow.
func TestWaiterSetsNoKeysAfterAttemptTimedOut(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(5)
		l := newLocker(t, nodes, Config{})
		synctest.Wait()
		hung, responsive := mem[:3], mem[3:]
		for _, n := range hung {
			defer n.Stop()()
		}
		ctx, cancel := context.WithTimeout(t.Context(), l.nodeTimeout*3/2)
		defer cancel()
		if _, err := l.Acquire(ctx, "k"); !errors.Is(err, ErrNoQuorum) {
			t.Errorf("got %v, want ErrNoQuorum", err)
		}
		if n := acquiresOn(responsive); n != len(responsive) {
			t.Errorf("%d nodes executed %d acquires, want those of one attempt", len(responsive), n)
		}
	})
}
