package redlock

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/bubble"
	"github.com/quorumlock/quorumlock/internal/harness/nodetest"
)

// acquireKeptAlive acquires "k", starts renewing it, and waits for all nodes to reply.
func acquireKeptAlive(t testing.TB, l *Locker) *Lease {
	t.Helper()
	lease := acquire(t, l, "k")
	lease.KeepAlive()
	synctest.Wait()
	return lease
}

// The restored node counts toward the quorum immediately with DurableNodes, and
// otherwise after its quarantine.
func TestRenewalRestoresKeyOnWipedNode(t *testing.T) {
	for name, durable := range map[string]bool{"durable": true, "not durable": false} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				mem, nodes := memNodes(3)
				l := newLocker(t, nodes, Config{TTL: time.Second, MaxTTL: 10 * time.Second, DurableNodes: durable})
				lease := acquireKeptAlive(t, l)
				mem[0].Restart(false)
				refreshConnections(l)
				time.Sleep(400 * time.Millisecond)
				if mem[0].Holder("k") != lease.Token() {
					t.Fatal("key was not restored on n1")
				}
				if !durable {
					time.Sleep(12 * time.Second)
				}
				makeUnreachable(mem[1])
				time.Sleep(5 * time.Second)
				if lease.Remaining() == 0 {
					t.Errorf("restored node did not count toward the quorum: %v", lease.endCause())
				}
				if err := lease.Release(t.Context()); err != nil {
					t.Error(err)
				}
				synctest.Wait()
				if len(mem[0].Keys()) > 0 {
					t.Error("n1 still has the key after Release")
				}
			})
		})
	}
}

func TestRenewedLeaseSurvivesRollingRestarts(t *testing.T) {
	for name, c := range map[string]struct {
		durable bool
		every   time.Duration
	}{
		"durable":     {true, 700 * time.Millisecond},
		"not durable": {false, 13 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				mem, nodes := memNodes(5)
				l := newLocker(t, nodes, Config{TTL: time.Second, MaxTTL: 10 * time.Second, DurableNodes: c.durable})
				rival := newLocker(t, nodes, Config{TTL: time.Second, MaxTTL: 10 * time.Second, DurableNodes: c.durable})
				lease := acquireKeptAlive(t, l)
				for i := range 15 {
					mem[i%5].Restart(false)
					for until := time.Now().Add(c.every); time.Now().Before(until); time.Sleep(50 * time.Millisecond) {
						if _, err := rival.TryAcquire(t.Context(), "k"); err == nil {
							t.Fatalf("another client acquired the lock after %d restarts", i+1)
						}
					}
					if lease.Remaining() == 0 {
						t.Fatalf("lost after %d restarts: %v", i+1, lease.endCause())
					}
					if got := heldOn(mem, "k", lease.Token()); got != 5 {
						t.Errorf("held on %d of 5 after %d restarts", got, i+1)
					}
				}
				if err := lease.Release(t.Context()); err != nil {
					t.Error(err)
				}
				synctest.Wait()
				for _, n := range mem {
					if len(n.Keys()) > 0 {
						t.Errorf("%s still has the key after Release", n)
					}
				}
			})
		})
	}
}

// Like a renewal, Extend restores the key with the new TTL, even on a node that
// missed the acquire.
func TestExtendRestoresMissingKey(t *testing.T) {
	for name, c := range map[string]struct {
		before func(n *nodetest.Node)
		after  func(n *nodetest.Node)
	}{
		"wiped": {func(*nodetest.Node) {}, func(n *nodetest.Node) { n.Restart(false) }},
		"unreachable during acquire": {
			func(n *nodetest.Node) { n.Set(func(b *nodetest.Behaviour) { b.Refuse = errors.New("refused") }) },
			func(n *nodetest.Node) { n.Set(func(b *nodetest.Behaviour) { b.Refuse = nil }) },
		},
		"key expired on the node": {func(*nodetest.Node) {}, func(n *nodetest.Node) { deleteAllKeys([]*nodetest.Node{n}) }},
	} {
		for _, durable := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, durable %v", name, durable), func(t *testing.T) {
				bubble.Test(t, func(t *testing.T) {
					mem, nodes := memNodes(3)
					c.before(mem[0])
					l := newLocker(t, nodes, Config{TTL: 10 * time.Second, DurableNodes: durable})
					lease := acquire(t, l, "k")
					synctest.Wait()
					c.after(mem[0])
					refreshConnections(l)
					time.Sleep(100 * time.Millisecond)
					before := countAcquires(mem[0], "k")
					for range 3 {
						if err := lease.Extend(t.Context(), 20*time.Second); err != nil {
							t.Fatal(err)
						}
						synctest.Wait()
						if mem[0].Holder("k") != lease.Token() {
							t.Fatal("key was not restored on n1")
						}
						if _, left := mem[0].Get("k"); left != 20*time.Second {
							t.Errorf("restored key has TTL %v, want 20s", left)
						}
					}
					if n := countAcquires(mem[0], "k") - before; n != 1 {
						t.Errorf("key was restored %d times, want 1", n)
					}
					if err := lease.Release(t.Context()); err != nil {
						t.Error(err)
					}
					synctest.Wait()
					if len(mem[0].Keys()) > 0 {
						t.Error("n1 still has the key after Release")
					}
				})
			})
		}
	}
}

// A node that lacks the key cannot count in the round that finds it missing.
func TestRenewalDoesNotRestoreKeyLostByMajority(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(5)
		l := newLocker(t, nodes, Config{TTL: time.Second, DurableNodes: true})
		lease := acquireKeptAlive(t, l)
		for _, n := range mem[:3] {
			n.Restart(false)
		}
		refreshConnections(l)
		time.Sleep(500 * time.Millisecond)
		if !errors.Is(lease.endCause(), ErrLost) {
			t.Fatalf("lease has %v left after 3 of 5 nodes lost the key, want ErrLost", lease.Remaining())
		}
		time.Sleep(2 * time.Second)
		for _, n := range mem[:3] {
			if countAcquires(n, "k") != 1 {
				t.Errorf("key of a lost lease was restored on %s", n)
			}
		}
	})
}

// countAcquires returns the number of acquires of key that n has executed.
func countAcquires(n *nodetest.Node, key string) (count int) {
	for _, op := range n.Log() {
		if op.Kind == OpAcquire && op.Key == key {
			count++
		}
	}
	return count
}

// The restored key counts in the next extension, while n2 is still unreachable.
func TestExtendRestoresKeyWithoutQuorum(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(3)
		l := newLocker(t, nodes, Config{TTL: 10 * time.Second, DurableNodes: true})
		lease := acquire(t, l, "k")
		synctest.Wait()
		mem[0].Restart(false)
		makeUnreachable(mem[1])
		refreshConnections(l)
		before := lease.Remaining()
		if err := lease.Extend(t.Context(), 10*time.Second); !errors.Is(err, ErrNoQuorum) {
			t.Fatal(err)
		}
		synctest.Wait()
		if mem[0].Holder("k") != lease.Token() {
			t.Error("key was not restored on n1")
		}
		if left := lease.Remaining(); left > before {
			t.Errorf("failed extension raised the validity from %v to %v", before, left)
		}
		if err := lease.Extend(t.Context(), 10*time.Second); err != nil {
			t.Error(err)
		}
	})
}

func TestRestoreKeepsForeignKey(t *testing.T) {
	for name, when := range map[string]time.Duration{
		"before the extension":          0,
		"between extension and restore": 30 * time.Millisecond,
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				mem, nodes := memNodes(3)
				l := newLocker(t, nodes, Config{TTL: 10 * time.Second, DurableNodes: true})
				lease := acquire(t, l, "k")
				synctest.Wait()
				mem[0].Delete("k")
				mem[0].Set(func(b *nodetest.Behaviour) { b.Late = 20 * time.Millisecond })
				steal := func() { mem[0].Put("k", "somebody-else", time.Hour) }
				if when == 0 {
					steal()
				} else {
					time.AfterFunc(when, steal) // the restore arrives at 40 ms
				}
				for range 2 {
					if err := lease.Extend(t.Context(), 10*time.Second); err != nil {
						t.Fatal(err)
					}
					time.Sleep(100 * time.Millisecond)
				}
				if sent := countAcquires(mem[0], "k") > 1; sent != (when > 0) {
					t.Fatalf("restore attempted = %v, want the opposite", sent)
				}
				if err := lease.Release(t.Context()); err != nil {
					t.Error(err)
				}
				time.Sleep(100 * time.Millisecond)
				if got := mem[0].Holder("k"); got != "somebody-else" {
					t.Errorf("n1 holds %q, want the other client's token", got)
				}
			})
		})
	}
}

// A restore sets the node's counter to the lease's fencing token regardless of
// the node's clock, so every quorum gives the next holder a greater token.
func TestRestoreSetsFenceCounterDespiteClockSkew(t *testing.T) {
	for _, step := range []time.Duration{-time.Minute, 0, time.Minute} {
		t.Run(step.String(), func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				mem, nodes := memNodes(3)
				l := newLocker(t, nodes, Config{TTL: time.Second, MaxTTL: time.Second, Fenced: true})
				lease := acquireKeptAlive(t, l)
				mem[0].Restart(false)
				mem[0].Set(func(b *nodetest.Behaviour) { b.Step = step })
				time.Sleep(6 * time.Second) // wait out the quarantine
				if mem[0].Holder("k") != lease.Token() {
					t.Fatal("key was not restored on n1")
				}
				if got := fenceCounterOn(mem[0], "k"); got != lease.Fence() {
					t.Errorf("got counter %d, want the lease's fencing token %d", got, lease.Fence())
				}
				lease.Release(t.Context())
				makeUnreachable(mem[2])
				refreshConnections(l)
				if next := acquire(t, l, "k").Fence(); next <= lease.Fence() {
					t.Errorf("got next fencing token %d, want more than %d", next, lease.Fence())
				}
			})
		})
	}
}

// A restoreFixture is a lease whose key is about to be restored on n1. An
// extension is in progress: n1 has reported the key missing, and the other
// nodes' grants arrive after 20 ms.
type restoreFixture struct {
	clock *clock.Skewed
	mem   []*nodetest.Node
	l     *Locker
	lease *Lease
	round chan error
}

func newRestoreFixture(t *testing.T) *restoreFixture {
	h := &restoreFixture{clock: clock.NewSkewed(1), round: make(chan error, 1)}
	var nodes []Node
	h.mem, nodes = memNodes(3)
	h.l = newLocker(t, nodes, Config{TTL: 30 * time.Second, NodeTimeout: 50 * time.Millisecond, DurableNodes: true, Clock: h.clock})
	h.lease = acquire(t, h.l, "k")
	synctest.Wait()
	deleteAllKeys(h.mem[:1])
	for _, n := range h.mem[1:] {
		n.Set(func(b *nodetest.Behaviour) { b.Lag = 20 * time.Millisecond })
	}
	go func() { h.round <- h.lease.Extend(context.Background(), 30*time.Second) }()
	synctest.Wait()
	if n := h.mem[0].Carried(OpExtend); n != 1 || countAcquires(h.mem[0], "k") != 1 {
		t.Fatalf("setup: got %d extends and %d acquires, want 1 each", n, countAcquires(h.mem[0], "k"))
	}
	return h
}

// endings has a function for each way that a lease can end.
var endings = map[string]func(h *restoreFixture){
	"released": func(h *restoreFixture) { h.lease.Release(context.Background()) },
	"lost":     func(h *restoreFixture) { h.clock.Step(time.Hour); h.lease.Remaining() },
	"closed":   func(h *restoreFixture) { go h.l.Close(context.Background()) },
}

// eachEnding runs test in a synctest bubble for each entry in endings.
func eachEnding(t *testing.T, test func(t *testing.T, end func(h *restoreFixture))) {
	for name, end := range endings {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) { test(t, end) })
		})
	}
}

// checkCleanedUp checks that no node has the key. For a lost lease it checks
// only n1, because the other nodes keep the key for the validity that the
// holder was given.
func (h *restoreFixture) checkCleanedUp(t *testing.T) {
	t.Helper()
	time.Sleep(3 * time.Second)
	for i, n := range h.mem {
		if n.Holder("k") != "" && (i == 0 || !errors.Is(h.lease.endCause(), ErrLost)) {
			t.Errorf("%s still has the key", n)
		}
	}
}

func TestRestoreIsSkippedAfterLeaseEnds(t *testing.T) {
	eachEnding(t, func(t *testing.T, end func(h *restoreFixture)) {
		h := newRestoreFixture(t)
		time.Sleep(10 * time.Millisecond)
		end(h)
		<-h.round
		time.Sleep(time.Second)
		if n := countAcquires(h.mem[0], "k"); n != 1 {
			t.Errorf("n1 executed %d restores, want 0", n-1)
		}
		h.checkCleanedUp(t)
	})
}

func TestLateReplyDoesNotRestoreKeyAfterLeaseEnds(t *testing.T) {
	eachEnding(t, func(t *testing.T, end func(h *restoreFixture)) {
		h := newRestoreFixture(t)
		if err := <-h.round; err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		deleteAllKeys(h.mem[:1])
		before := countAcquires(h.mem[0], "k")
		h.mem[0].Set(func(b *nodetest.Behaviour) { b.Lag = 80 * time.Millisecond })
		if err := h.lease.Extend(t.Context(), 30*time.Second); err != nil {
			t.Fatal(err)
		}
		end(h)
		time.Sleep(time.Second)
		if n := countAcquires(h.mem[0], "k") - before; n != 0 {
			t.Errorf("n1 executed %d restores, want 0", n)
		}
		h.checkCleanedUp(t)
	})
}

func TestLateReplyRestoresKeyOfHeldLease(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		h := newRestoreFixture(t)
		<-h.round
		synctest.Wait()
		deleteAllKeys(h.mem[:1])
		h.mem[0].Set(func(b *nodetest.Behaviour) { b.Lag = 80 * time.Millisecond })
		if err := h.lease.Extend(t.Context(), 30*time.Second); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		if h.mem[0].Holder("k") != h.lease.Token() {
			t.Error("key was not restored on n1")
		}
	})
}

func TestQueuedRestoreIsDroppedWhenLeaseEnds(t *testing.T) {
	eachEnding(t, func(t *testing.T, end func(h *restoreFixture)) {
		h := newRestoreFixture(t)
		resume := h.mem[0].Stop()
		go h.l.Inspect(context.Background(), "other") // blocks n1's lane
		if err := <-h.round; err != nil {
			t.Fatal(err)
		}
		if waits, _, _ := laneBacklog(laneOf(h.l, 0)); waits != 1 {
			t.Fatal("setup: want exactly one operation, the restore, queued for n1")
		}
		time.Sleep(50 * time.Millisecond)
		end(h)
		time.Sleep(20 * time.Millisecond)
		resume()
		time.Sleep(time.Second)
		if n := countAcquires(h.mem[0], "k"); n != 1 {
			t.Errorf("n1 executed %d restores, want 0", n-1)
		}
		h.checkCleanedUp(t)
	})
}

func TestInFlightRestoreIsUndoneWhenLeaseEnds(t *testing.T) {
	eachEnding(t, func(t *testing.T, end func(h *restoreFixture)) {
		h := newRestoreFixture(t)
		h.mem[0].Set(func(b *nodetest.Behaviour) { b.Late = 30 * time.Millisecond })
		if err := <-h.round; err != nil {
			t.Fatal(err)
		}
		time.Sleep(10 * time.Millisecond)
		end(h)
		time.Sleep(time.Second)
		if n := countAcquires(h.mem[0], "k"); n != 2 {
			t.Errorf("setup: n1 executed %d restores, want 1", n-1)
		}
		h.checkCleanedUp(t)
	})
}

// A paused node may execute a restore after its connection was abandoned. The
// next connection kills the old one and then releases the key, or repeats the
// release if CLIENT KILL is not permitted.
func TestRestorePendingOnPausedNodeIsReleased(t *testing.T) {
	for name, c := range map[string]struct {
		change  func(n *nodetest.Node)
		control bool
	}{
		"killed":            {change: func(*nodetest.Node) {}},
		"no CLIENT KILL":    {change: func(n *nodetest.Node) { n.Set(func(b *nodetest.Behaviour) { b.NoKill = true }) }},
		"restarted instead": {change: func(n *nodetest.Node) { time.AfterFunc(5500*time.Millisecond, func() { n.Restart(false) }) }},
		"control":           {change: func(n *nodetest.Node) { n.Set(func(b *nodetest.Behaviour) { b.KillsNothing = true }) }, control: true},
	} {
		t.Run(name, func(t *testing.T) {
			eachEnding(t, func(t *testing.T, end func(h *restoreFixture)) {
				h := newRestoreFixture(t)
				c.change(h.mem[0])
				resume := h.mem[0].Stop()
				if err := <-h.round; err != nil {
					t.Fatal(err)
				}
				time.Sleep(10 * time.Millisecond)
				end(h)
				time.Sleep(5800 * time.Millisecond) // the connection is abandoned after 5 s, and the next one blocks
				resume()
				time.Sleep(time.Second)
				if c.control {
					if h.mem[0].Holder("k") == "" {
						t.Error("control case left no key, so the other cases do not prove that the kill works")
					}
					return
				}
				h.checkCleanedUp(t)
			})
		})
	}
}

// Cleanup of a lost lease that is never released must include a node that
// received only the restore, and not the original acquire.
func TestLostLeaseIsReleasedOnRestoredNode(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(3)
		makeUnreachable(mem[0])
		c := clock.NewSkewed(1)
		l := newLocker(t, nodes, Config{TTL: 30 * time.Second, DurableNodes: true, Clock: c})
		lease := acquire(t, l, "k")
		synctest.Wait() // let the acquire fail before n1 becomes reachable
		mem[0].Set(func(b *nodetest.Behaviour) { b.Refuse = nil })
		time.Sleep(time.Second)
		if err := lease.Extend(t.Context(), 30*time.Second); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		if mem[0].Holder("k") != lease.Token() {
			t.Fatal("key was not restored on n1")
		}
		c.Step(time.Hour)
		if lease.Remaining() > 0 {
			t.Fatal("lease is still held after the clock step")
		}
		time.Sleep(time.Minute)
		for _, n := range mem {
			if n.Carried(OpRelease) == 0 {
				t.Errorf("%s received no release", n)
			}
		}
	})
}
