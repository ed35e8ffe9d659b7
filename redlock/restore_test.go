package redlock

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/bubble"
	"github.com/quorumlock/quorumlock/internal/harness/nodetest"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/turn"
)

// While every vote is needed, waiters ask only a node that the holder has. A manual Extend,
// which sends each restore once, then finds the other nodes free.
func TestWaitersLeaveNodesThatHolderNeeds(t *testing.T) {
	for _, n := range []int{3, 5} {
		key, i := "k", 0
		for turn.FirstNode(key, n) != n-1 { // waiters would normally begin with a node that the holder lacks
			key, i = fmt.Sprint("k", i), i+1
		}
		t.Run(fmt.Sprintf("%d nodes", n), func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				mem, nodes := memNodes(n)
				q, holder := quorum.Majority(n), newLocker(t, nodes, Config{})
				var lease *Lease
				withoutNodes(mem[q:], func() { lease = acquire(t, holder, key) })
				for _, node := range mem {
					node.Set(func(b *nodetest.Behaviour) { b.Late, b.Lag = time.Millisecond, time.Millisecond })
				}
				for range 12 {
					go newLocker(t, nodes, Config{}).Acquire(t.Context(), key)
				}
				time.Sleep(time.Second)
				for _, failed := range mem[:n-q] {
					defer failed.Stop()()
				}
				time.Sleep(2 * time.Second)
				for _, node := range mem[n-q:] { // longer than a waiter normally waits for its first node
					node.Set(func(b *nodetest.Behaviour) { b.Lag = 200 * time.Millisecond })
				}
				before := countAcquires(mem[q], key)
				time.Sleep(time.Second)
				if attempts := countAcquires(mem[q], key) - before; attempts > 0 {
					t.Errorf("%d attempts have reached a node that the holder needs", attempts)
				}
				if err := lease.Extend(t.Context(), 10*time.Second); !errors.Is(err, ErrNoQuorum) {
					t.Fatalf("first Extend: %v, want ErrNoQuorum", err)
				}
				time.Sleep(time.Second)
				if err := lease.Extend(t.Context(), 10*time.Second); err != nil {
					t.Error(err)
				}
			})
		})
	}
}

// The node that the lease needs is free only for a moment between two attempts to renew.
func TestRenewalRepeatsDeniedRestore(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(3)
		lease := acquireWithout(t, newLocker(t, nodes, Config{}), mem[2])
		mem[2].Put("k", "competitor", time.Hour)
		makeUnreachable(mem[0])
		lease.KeepAlive()
		time.Sleep(4 * time.Second)
		if got := mem[2].Holder("k"); got != "competitor" {
			t.Fatalf("n3 holds %q, want the competitor's token", got)
		}
		// Two attempts to renew have failed, and a third of the second pause has passed.
		if sent := countAcquires(mem[2], "k"); sent < restoresPerPause || sent > 2*restoresPerPause {
			t.Errorf("%d restores were sent, want %d per pause", sent, restoresPerPause)
		}
		mem[2].Delete("k")
		time.Sleep(10 * time.Millisecond)
		if mem[2].Holder("k") != lease.Token() {
			t.Fatal("key was not restored on n3")
		}
		sent := countAcquires(mem[2], "k")
		time.Sleep(time.Minute)
		if lease.Remaining() == 0 {
			t.Error(lease.endCause())
		}
		if more := countAcquires(mem[2], "k") - sent; more > 0 {
			t.Errorf("%d restores followed the one that succeeded", more)
		}
	})
}
