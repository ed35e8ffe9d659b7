package redlock

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/nodetest"
)

// kept is a lease on "k" that is kept alive, once all nodes have answered.
func kept(t testing.TB, l *Locker) *Lease {
	t.Helper()
	lease := acquire(t, l, "k")
	lease.KeepAlive()
	synctest.Wait()
	return lease
}

// A node that has lost the key has it again after the next renewal, and counts:
// at once if restarts are taken to lose nothing, and otherwise when it is out of
// quarantine.
func TestAWipedNodeIsHealedByTheNextRenewal(t *testing.T) {
	for name, durable := range map[string]bool{"durable": true, "not durable": false} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				mem, nodes := memNodes(3)
				l := newLocker(t, nodes, Config{TTL: time.Second, MaxTTL: 10 * time.Second, DurableNodes: durable})
				lease := kept(t, l)
				mem[0].Restart(false)
				findOut(l)
				time.Sleep(400 * time.Millisecond)
				if mem[0].Holder("k") != lease.Token() {
					t.Fatal("it has no key")
				}
				if !durable {
					time.Sleep(12 * time.Second)
				}
				away(mem[1])
				time.Sleep(5 * time.Second)
				if lease.Remaining() == 0 {
					t.Errorf("it does not count: %v", lease.endCause())
				}
				if err := lease.Release(t.Context()); err != nil {
					t.Error(err)
				}
				synctest.Wait()
				if len(mem[0].Keys()) > 0 {
					t.Error("the release did not reach it")
				}
			})
		})
	}
}

// Restarts one after the other add up to nothing, however many there are.
func TestALeaseOutlivesAllNodesOneByOne(t *testing.T) {
	for name, c := range map[string]struct {
		durable bool
		every   time.Duration
	}{
		"durable":     {true, 700 * time.Millisecond},
		"not durable": {false, 13 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				mem, nodes := memNodes(5)
				l := newLocker(t, nodes, Config{TTL: time.Second, MaxTTL: 10 * time.Second, DurableNodes: c.durable})
				rival := newLocker(t, nodes, Config{TTL: time.Second, MaxTTL: 10 * time.Second, DurableNodes: c.durable})
				lease := kept(t, l)
				for i := range 15 {
					mem[i%5].Restart(false)
					for until := time.Now().Add(c.every); time.Now().Before(until); time.Sleep(50 * time.Millisecond) {
						if _, err := rival.TryAcquire(t.Context(), "k"); err == nil {
							t.Fatalf("another has it after %d restarts", i+1)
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
						t.Errorf("%s keeps the key", n)
					}
				}
			})
		})
	}
}

// A call of Extend heals as a renewal does, also a node that was away when the
// lock was acquired, and the key lasts there as long as elsewhere.
func TestExtendHeals(t *testing.T) {
	for name, c := range map[string]struct {
		before func(n *nodetest.Node)
		after  func(n *nodetest.Node)
	}{
		"wiped": {func(*nodetest.Node) {}, func(n *nodetest.Node) { n.Restart(false) }},
		"away when it was acquired": {
			func(n *nodetest.Node) { n.Set(func(b *nodetest.Behaviour) { b.Refuse = errors.New("refused") }) },
			func(n *nodetest.Node) { n.Set(func(b *nodetest.Behaviour) { b.Refuse = nil }) },
		},
		"the key expired there": {func(*nodetest.Node) {}, func(n *nodetest.Node) { vanish([]*nodetest.Node{n}) }},
	} {
		for _, durable := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, durable %v", name, durable), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					mem, nodes := memNodes(3)
					c.before(mem[0])
					l := newLocker(t, nodes, Config{TTL: 10 * time.Second, DurableNodes: durable})
					lease := acquire(t, l, "k")
					synctest.Wait()
					c.after(mem[0])
					findOut(l)
					time.Sleep(100 * time.Millisecond)
					before := acquires(mem[0], "k")
					for range 3 {
						if err := lease.Extend(t.Context(), 20*time.Second); err != nil {
							t.Fatal(err)
						}
						synctest.Wait()
						if mem[0].Holder("k") != lease.Token() {
							t.Fatal("it has no key")
						}
						if _, left := mem[0].Get("k"); left != 20*time.Second {
							t.Errorf("it has it for %v", left)
						}
					}
					if n := acquires(mem[0], "k") - before; n != 1 {
						t.Errorf("healed %d times", n)
					}
					if err := lease.Release(t.Context()); err != nil {
						t.Error(err)
					}
					synctest.Wait()
					if len(mem[0].Keys()) > 0 {
						t.Error("the release did not reach it")
					}
				})
			})
		}
	}
}

// What is given back in a round does not count in it.
func TestHealingDoesNotSaveALeaseThatAMajorityHasLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(5)
		l := newLocker(t, nodes, Config{TTL: time.Second, DurableNodes: true})
		lease := kept(t, l)
		for _, n := range mem[:3] {
			n.Restart(false)
		}
		findOut(l)
		time.Sleep(500 * time.Millisecond)
		if !errors.Is(lease.endCause(), ErrLost) {
			t.Fatalf("three of five have lost it, and it is held: %v left", lease.Remaining())
		}
		time.Sleep(2 * time.Second)
		for _, n := range mem[:3] {
			if acquires(n, "k") != 1 {
				t.Errorf("%s was given the key of a lost lease", n)
			}
		}
	})
}

// acquires is how many acquires of key a node has carried out.
func acquires(n *nodetest.Node, key string) (count int) {
	for _, op := range n.Log() {
		if op.Kind == OpAcquire && op.Key == key {
			count++
		}
	}
	return count
}

// A round without a quorum gives nothing back: whether the lease is still held by
// one is not known.
func TestNothingIsHealedWithoutAQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(3)
		l := newLocker(t, nodes, Config{TTL: 10 * time.Second, DurableNodes: true})
		lease := acquire(t, l, "k")
		synctest.Wait()
		mem[0].Restart(false)
		away(mem[1])
		findOut(l)
		if err := lease.Extend(t.Context(), 10*time.Second); !errors.Is(err, ErrNoQuorum) {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		if len(mem[0].Keys()) > 0 {
			t.Error("it was given the key")
		}
		mem[1].Set(func(b *nodetest.Behaviour) { b.Refuse = nil })
		time.Sleep(200 * time.Millisecond)
		if err := lease.Extend(t.Context(), 10*time.Second); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		if mem[0].Holder("k") != lease.Token() {
			t.Error("it has no key")
		}
	})
}

// A node that somebody else has taken meanwhile stays theirs.
func TestHealingLeavesAnothersKey(t *testing.T) {
	for name, when := range map[string]time.Duration{
		"before the extension":        0,
		"between it and what follows": 30 * time.Millisecond,
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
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
					time.AfterFunc(when, steal) // the acquire comes at 40 ms
				}
				for range 2 {
					if err := lease.Extend(t.Context(), 10*time.Second); err != nil {
						t.Fatal(err)
					}
					time.Sleep(100 * time.Millisecond)
				}
				if sent := acquires(mem[0], "k") > 1; sent != (when > 0) {
					t.Fatalf("healing was tried: %v", sent)
				}
				if err := lease.Release(t.Context()); err != nil {
					t.Error(err)
				}
				time.Sleep(100 * time.Millisecond)
				if got := mem[0].Holder("k"); got != "somebody-else" {
					t.Errorf("it holds %q now", got)
				}
			})
		})
	}
}

// A healed node knows the lease's fence, whatever its own clock allows: who
// acquires next gets a larger one from every quorum.
func TestAHealedNodeHasTheLeasesFence(t *testing.T) {
	for _, step := range []time.Duration{-time.Minute, 0, time.Minute} {
		t.Run(step.String(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				mem, nodes := memNodes(3)
				l := newLocker(t, nodes, Config{TTL: time.Second, MaxTTL: time.Second, Fenced: true})
				lease := kept(t, l)
				mem[0].Restart(false)
				mem[0].Set(func(b *nodetest.Behaviour) { b.Step = step })
				time.Sleep(6 * time.Second) // out of quarantine again
				if mem[0].Holder("k") != lease.Token() {
					t.Fatal("it was not healed")
				}
				if got := counter(mem[0], "k"); got != lease.Fence() {
					t.Errorf("it is at %d, the lease's fence is %d", got, lease.Fence())
				}
				lease.Release(t.Context())
				away(mem[2])
				findOut(l)
				if next := acquire(t, l, "k").Fence(); next <= lease.Fence() {
					t.Errorf("the next fence is %d, after %d", next, lease.Fence())
				}
			})
		})
	}
}

// restoreFixture is a lease of which n1 has lost the key and is about to be given it
// back: n1 has said so in a round of extensions, which the others, who take 20 ms,
// have yet to grant.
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
	vanish(h.mem[:1])
	for _, n := range h.mem[1:] {
		n.Set(func(b *nodetest.Behaviour) { b.Lag = 20 * time.Millisecond })
	}
	go func() { h.round <- h.lease.Extend(context.Background(), 30*time.Second) }()
	synctest.Wait()
	if n := h.mem[0].Carried(OpExtend); n != 1 || acquires(h.mem[0], "k") != 1 {
		t.Fatalf("%d extends, %d acquires", n, acquires(h.mem[0], "k"))
	}
	return h
}

// endings are the ways in which a lease ends.
var endings = map[string]func(h *restoreFixture){
	"released": func(h *restoreFixture) { h.lease.Release(context.Background()) },
	"lost":     func(h *restoreFixture) { h.clock.Step(time.Hour); h.lease.Remaining() },
	"closed":   func(h *restoreFixture) { go h.l.Close(context.Background()) },
}

// eachEnding runs a test for each.
func eachEnding(t *testing.T, test func(t *testing.T, end func(h *restoreFixture))) {
	for name, end := range endings {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { test(t, end) })
		})
	}
}

// checkCleanedUp checks that n1 has no key, and after a release none has. What a lost
// lease has on the others stays as long as its holder was promised.
func (h *restoreFixture) checkCleanedUp(t *testing.T) {
	t.Helper()
	time.Sleep(3 * time.Second)
	for i, n := range h.mem {
		if n.Holder("k") != "" && (i == 0 || !errors.Is(h.lease.endCause(), ErrLost)) {
			t.Errorf("%s has the key", n)
		}
	}
}

func TestNothingIsHealedOnceTheLeaseHasEnded(t *testing.T) {
	eachEnding(t, func(t *testing.T, end func(h *restoreFixture)) {
		h := newRestoreFixture(t)
		time.Sleep(10 * time.Millisecond)
		end(h)
		<-h.round
		time.Sleep(time.Second)
		if n := acquires(h.mem[0], "k"); n != 1 {
			t.Errorf("n1 was sent %d acquires", n-1)
		}
		h.checkCleanedUp(t)
	})
}

// What n1 says after the lease has ended heals nothing either.
func TestALateAnswerHealsNothingOnceTheLeaseHasEnded(t *testing.T) {
	eachEnding(t, func(t *testing.T, end func(h *restoreFixture)) {
		h := newRestoreFixture(t)
		if err := <-h.round; err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		vanish(h.mem[:1])
		before := acquires(h.mem[0], "k")
		h.mem[0].Set(func(b *nodetest.Behaviour) { b.Lag = 80 * time.Millisecond })
		if err := h.lease.Extend(t.Context(), 30*time.Second); err != nil {
			t.Fatal(err)
		}
		end(h)
		time.Sleep(time.Second)
		if n := acquires(h.mem[0], "k") - before; n != 0 {
			t.Errorf("n1 was sent %d acquires", n)
		}
		h.checkCleanedUp(t)
	})
}

// … and does while it is held.
func TestALateAnswerHeals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newRestoreFixture(t)
		<-h.round
		synctest.Wait()
		vanish(h.mem[:1])
		h.mem[0].Set(func(b *nodetest.Behaviour) { b.Lag = 80 * time.Millisecond })
		if err := h.lease.Extend(t.Context(), 30*time.Second); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		if h.mem[0].Holder("k") != h.lease.Token() {
			t.Error("n1 has no key")
		}
	})
}

// An acquire that waits behind a flight is not sent any more when the lease has
// ended before that is back.
func TestHealingThatWaitsIsDroppedWhenTheLeaseEnds(t *testing.T) {
	eachEnding(t, func(t *testing.T, end func(h *restoreFixture)) {
		h := newRestoreFixture(t)
		resume := h.mem[0].Stop()
		go h.l.Inspect(context.Background(), "other") // a flight that hangs
		if err := <-h.round; err != nil {
			t.Fatal(err)
		}
		if waits, _, _ := peek(h.l.lanes[0]); waits != 1 {
			t.Fatal("there is nothing to drop: the test shows nothing")
		}
		time.Sleep(50 * time.Millisecond)
		end(h)
		time.Sleep(20 * time.Millisecond)
		resume()
		time.Sleep(time.Second)
		if n := acquires(h.mem[0], "k"); n != 1 {
			t.Errorf("n1 was sent %d acquires", n-1)
		}
		h.checkCleanedUp(t)
	})
}

// One that is under way is undone behind it.
func TestHealingUnderWayIsUndoneWhenTheLeaseEnds(t *testing.T) {
	eachEnding(t, func(t *testing.T, end func(h *restoreFixture)) {
		h := newRestoreFixture(t)
		h.mem[0].Set(func(b *nodetest.Behaviour) { b.Late = 30 * time.Millisecond })
		if err := <-h.round; err != nil {
			t.Fatal(err)
		}
		time.Sleep(10 * time.Millisecond)
		end(h)
		time.Sleep(time.Second)
		if n := acquires(h.mem[0], "k"); n != 2 {
			t.Errorf("n1 was sent %d acquires, want one: the test shows nothing", n-1)
		}
		h.checkCleanedUp(t)
	})
}

// One that lies in a stopped node when its connection is given up is released by
// the next connection, which has had the one before killed, or goes on releasing
// where that is not permitted.
func TestHealingThatAStoppedNodeMayCarryOutIsReleased(t *testing.T) {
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
				time.Sleep(5800 * time.Millisecond) // the connection is given up after 5 s, and the next one waits
				resume()
				time.Sleep(time.Second)
				if c.control {
					if h.mem[0].Holder("k") == "" {
						t.Error("nothing is left even without the kill: the test shows nothing")
					}
					return
				}
				h.checkCleanedUp(t)
			})
		})
	}
}

// A lost lease that nobody releases is undone where it was healed too, also where
// its acquire was never sent.
func TestALostLeaseIsUndoneWhereItWasHealed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(3)
		away(mem[0])
		c := clock.NewSkewed(1)
		l := newLocker(t, nodes, Config{TTL: 30 * time.Second, DurableNodes: true, Clock: c})
		lease := acquire(t, l, "k")
		synctest.Wait() // it could still be sent
		mem[0].Set(func(b *nodetest.Behaviour) { b.Refuse = nil })
		time.Sleep(time.Second)
		if err := lease.Extend(t.Context(), 30*time.Second); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		if mem[0].Holder("k") != lease.Token() {
			t.Fatal("n1 was not healed")
		}
		c.Step(time.Hour)
		if lease.Remaining() > 0 {
			t.Fatal("it is not lost")
		}
		time.Sleep(time.Minute)
		for _, n := range mem {
			if n.Carried(OpRelease) == 0 {
				t.Errorf("%s was sent no release", n)
			}
		}
	})
}
