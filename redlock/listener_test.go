package redlock

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/nodetest"
	"github.com/quorumlock/quorumlock/redlock/internal/fair"
)

func (s *fairSet) wantConns(want int) {
	s.Helper()
	for _, n := range s.mem {
		if got := n.Conns(); got != want {
			s.Errorf("%s has %d connections, want %d", n, got, want)
		}
	}
}

func TestListenerConnectsAtFirstWait(t *testing.T) {
	withFairSet(t, func(s *fairSet) {
		lease, l := s.hold(), s.locker(Config{})
		s.release(s.must(l.Acquire(s.Context(), "free")))
		l.TryAcquire(s.Context(), "k")
		s.wantConns(2)
		s.wait(l.Acquire).cancel()
		waiter := s.wait(l.Acquire)
		s.wantConns(3)
		s.release(lease)
		s.wantServed(waiter, 2*fairRTT)
		mustCloseLocker(s, l)
		s.wantConns(1)
	})
}

// The waiter's timer is seconds away, so only notifications can wake it in time.
func TestListenerWakesWaiter(t *testing.T) {
	runFairSets(t, map[string]func(*fairSet){
		"healthy":        func(*fairSet) {},
		"two nodes down": func(s *fairSet) { s.down(1, 2) },
		"two nodes forbid it": func(s *fairSet) {
			s.set(func(b *nodetest.Behaviour) { b.NoPublish = true }, 1, 2)
		},
		"after reconnecting": func(s *fairSet) {
			for _, n := range s.mem {
				n.Cut()
				time.Sleep(200 * time.Millisecond)
			}
		},
	}, func(s *fairSet, fault func(*fairSet)) {
		lease := s.hold()
		waiter := s.wait(s.locker(Config{Backoff: rarely()}).Acquire)
		fault(s)
		time.Sleep(time.Second)
		s.release(lease)
		s.wantServed(waiter, 2*fairRTT)
	})
}

// A Locker subscribes during its first wait, so the key may be released before it listens.
func TestListenerMissesNoReleaseWhileSubscribing(t *testing.T) {
	for at := fairRTT / 8; at < 5*fairRTT; at += fairRTT / 4 {
		withFairSet(t, func(s *fairSet) {
			lease := s.hold()
			l := s.locker(Config{Backoff: func(int) time.Duration { return time.Second }})
			time.AfterFunc(at, func() { lease.Release(s.Context()) })
			begun := time.Now()
			s.must(l.Acquire(s.Context(), "k"))
			if lag := time.Since(begun) - at; lag > 3*fairRTT {
				s.Errorf("key released %v into the wait was acquired %v later, want at most %v", at, lag, 3*fairRTT)
			}
		})
	}
}

func TestListenerIgnoresQuarantinedNodes(t *testing.T) {
	withFairSet(t, func(s *fairSet) {
		s.mem[0].Restart(false)
		s.mem[1].Restart(false)
		lease := s.hold()
		waiter := s.wait(s.locker(Config{Backoff: rarely()}).Acquire)

		// A release on both quarantined nodes and one other notifies the waiter three times.
		before := s.asked()
		for _, n := range s.mem[:3] {
			conn, _ := n.Connect(s.Context(), time.Second)
			conn.Send(s.Context(), []*Op{{Kind: OpRelease, Key: "k", Token: lease.Token(), Fair: true}})
		}
		time.Sleep(100 * time.Millisecond)
		if sent := s.asked() - before - 3; sent != 0 {
			s.Errorf("waiter sent %d operations without a majority of voters' notifications", sent)
		}
		lease.Release(s.Context())
		s.wantServed(waiter, 2*fairRTT)
	})
}

// A node drops a waiter that claims to listen but has no subscription.
func TestListenerLossKeepsWaitersPlace(t *testing.T) {
	withFairSet(t, func(s *fairSet) {
		var lost atomic.Bool
		rare := rarely()
		lease, l := s.hold(), s.locker(Config{Name: "a", Backoff: func(n int) time.Duration {
			if lost.CompareAndSwap(true, false) {
				return fairRTT
			}
			return rare(n)
		}})
		s.wait(l.Acquire)
		s.wait(s.locker(Config{Name: "b"}).Acquire)
		lost.Store(true)
		l.listener.Close()
		time.Sleep(10 * fairRTT)
		s.release(lease)
		s.wantQueue("a b")
	})
}

func TestListenerRarelyRetriesRefusedSubscription(t *testing.T) {
	withFairSet(t, func(s *fairSet) {
		s.set(func(b *nodetest.Behaviour) { b.NoPublish = true })
		s.hold()
		s.wait(s.locker(Config{}).Acquire).cancel()
		time.Sleep(fair.RefusedPause - time.Second)
		if n := s.mem[0].Accepted(); n != 3 {
			s.Errorf("node accepted %d connections, want 2 and one for the refused subscription", n)
		}
		s.wantConns(2)
		s.set(func(b *nodetest.Behaviour) { b.NoPublish = false })
		time.Sleep(time.Second)
		s.wantConns(3)
	})
}
