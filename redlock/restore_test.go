package redlock

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/internal/bubble"
	"github.com/quorumlock/quorumlock/internal/harness/nodetest"
	"github.com/quorumlock/quorumlock/quorum"
)

// withoutNodes calls f while the nodes reject every operation.
func withoutNodes(mem []*nodetest.Node, f func()) {
	for _, n := range mem {
		n.Set(func(b *nodetest.Behaviour) { b.Fail = errors.New("LOADING") })
	}
	f()
	synctest.Wait()
	for _, n := range mem {
		n.Set(func(b *nodetest.Behaviour) { b.Fail = nil })
	}
}

// acquireWithout acquires "k" on all nodes except the given ones.
func acquireWithout(t *testing.T, l *Locker, mem ...*nodetest.Node) (lease *Lease) {
	t.Helper()
	withoutNodes(mem, func() { lease = acquire(t, l, "k") })
	return lease
}

// extendWithout extends lease while the given nodes fail, and waits for any restores.
func extendWithout(lease *Lease, mem ...*nodetest.Node) (err error) {
	withoutNodes(mem, func() { err = lease.Extend(context.Background(), lease.locker.ttl) })
	return err
}

func TestBareMajoritySurvivesMinorityFailure(t *testing.T) {
	one := func(lease *Lease, err error) (Leases, error) { return Leases{"k": lease}, err }
	ctx := context.Background()
	inherit := func(l *Locker, get func(context.Context, string, string) (*Lease, error)) (Leases, error) {
		lease, err := l.TryAcquire(ctx, "k")
		if err != nil {
			return nil, err
		}
		token, err := lease.HandOver()
		if err != nil {
			return nil, err
		}
		return one(get(ctx, "k", token))
	}
	kinds := map[string]func(l *Locker) (Leases, error){
		"exclusive":  func(l *Locker) (Leases, error) { return one(l.TryAcquire(ctx, "k")) },
		"shared":     func(l *Locker) (Leases, error) { return one(l.TryAcquireShared(ctx, "k")) },
		"slot":       func(l *Locker) (Leases, error) { return one(l.TryAcquireSlot(ctx, "k", 2)) },
		"two keys":   func(l *Locker) (Leases, error) { return l.TryAcquireAll(ctx, []string{"j", "k"}) },
		"taken over": func(l *Locker) (Leases, error) { return inherit(l, l.TakeOver) },
		"resumed":    func(l *Locker) (Leases, error) { return inherit(l, l.Resume) },
	}
	for kind, get := range kinds {
		for options := range 8 {
			cfg := Config{TTL: time.Second, MaxTTL: time.Second, Fenced: options&1 != 0, Strict: options&2 != 0, Fair: options&4 != 0}
			if kind == "shared" && !cfg.Fair {
				continue
			}
			if cfg.Fenced {
				cfg.NodeTimeout = cfg.TTL / 4 // the longest allowed, which leaves the fewest retries
			}
			for _, n := range []int{3, 5} {
				for _, hang := range []bool{false, true} {
					name := fmt.Sprintf("%s/fenced %t, strict %t, fair %t/%d nodes, hang %t", kind, cfg.Fenced, cfg.Strict, cfg.Fair, n, hang)
					t.Run(name, func(t *testing.T) {
						bubble.Test(t, func(t *testing.T) { checkBareMajoritySurvives(t, n, cfg, hang, get) })
					})
				}
			}
		}
	}
}

func checkBareMajoritySurvives(t *testing.T, n int, cfg Config, hang bool, get func(*Locker) (Leases, error)) {
	mem, nodes := memNodes(n)
	l := newLocker(t, nodes, cfg)
	time.Sleep(10 * time.Second) // wait out the quarantine of new markers
	q := quorum.Majority(n)
	var leases Leases
	withoutNodes(mem[q:], func() {
		var err error
		if leases, err = get(l); err != nil {
			t.Fatal(err)
		}
	})
	for _, lease := range leases {
		if lease.KeepAlive(); mem[q].Holder(lease.Key()) != "" {
			t.Fatal("setup: the lease has more than a bare majority")
		}
	}
	for _, failed := range mem[:n-q] {
		if hang {
			defer failed.Stop()()
		} else {
			makeUnreachable(failed)
		}
	}
	time.Sleep(3 * cfg.TTL)
	for _, lease := range leases {
		if err := lease.Release(t.Context()); err != nil {
			t.Error(err)
		}
		synctest.Wait()
		for _, node := range mem[n-q:] {
			if node.Holder(lease.Key()) != "" {
				t.Errorf("%s still has the key after Release", node)
			}
		}
	}
}

// Waiters keep taking or reserving the key on the nodes that the holder needs.
func TestBareMajoritySurvivesAmongWaiters(t *testing.T) {
	for _, fair := range []bool{false, true} {
		for _, n := range []int{3, 5} {
			for _, hang := range []bool{false, true} {
				t.Run(fmt.Sprintf("fair %t, %d nodes, hang %t", fair, n, hang), func(t *testing.T) {
					bubble.Test(t, func(t *testing.T) {
						mem, nodes := memNodes(n)
						cfg, q := Config{TTL: time.Second, Fair: fair}, quorum.Majority(n)
						lease := acquireWithout(t, newLocker(t, nodes, cfg), mem[q:]...)
						lease.KeepAlive()
						for _, node := range mem {
							node.Set(func(b *nodetest.Behaviour) { b.Late, b.Lag = time.Millisecond, time.Millisecond })
						}
						for range 3 {
							go newLocker(t, nodes, cfg).Acquire(t.Context(), "k")
						}
						time.Sleep(300 * time.Millisecond)
						for _, failed := range mem[:n-q] {
							if hang {
								defer failed.Stop()()
							} else {
								makeUnreachable(failed)
							}
						}
						if time.Sleep(3 * time.Second); lease.Remaining() == 0 {
							t.Error(lease.endCause())
						}
					})
				})
			}
		}
	}
}

// A node that lost its data is no sign of a deletion, so it does not keep the
// lease off the other nodes.
func TestBareMajoritySurvivesDataLoss(t *testing.T) {
	for name, c := range map[string]struct {
		strict bool
		lose   func(n *nodetest.Node)
	}{
		"restart":           {false, func(n *nodetest.Node) { n.Restart(false) }},
		"flush with Strict": {true, (*nodetest.Node).Flush},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				mem, nodes := memNodes(5)
				l := newLocker(t, nodes, Config{TTL: time.Second, MaxTTL: time.Second, Strict: c.strict})
				time.Sleep(10 * time.Second)
				lease := acquireWithout(t, l, mem[4])
				lease.KeepAlive()
				c.lose(mem[0])
				makeUnreachable(mem[1])
				if time.Sleep(3 * time.Second); lease.Remaining() == 0 {
					t.Error(lease.endCause())
				}
			})
		})
	}
}

func TestRestoreReplacesTokenThatTakeOverMissed(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(3)
		l := newLocker(t, nodes, Config{TTL: time.Second, MaxTTL: time.Minute, Fenced: true})
		lease := acquire(t, l, "k")
		if err := lease.Extend(t.Context(), time.Minute); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		token, err := lease.HandOver()
		if err != nil {
			t.Fatal(err)
		}
		withoutNodes(mem[2:], func() { lease, err = l.TakeOver(t.Context(), "k", token) })
		if err != nil {
			t.Fatal(err)
		}
		lease.KeepAlive()
		makeUnreachable(mem[0])
		time.Sleep(3 * time.Second)
		if err := lease.Release(t.Context()); err != nil {
			t.Error(err)
		}
		if synctest.Wait(); mem[2].Holder("k") != "" {
			t.Error("n3 still has the key after Release")
		}
	})
}

// A key that expired while its node was away is restored without a quorum, and
// for at least as long as the lease is valid.
func TestExtendRestoresExpiredKeyWithoutQuorum(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(3)
		lease := acquireWithout(t, newLocker(t, nodes, Config{TTL: time.Second}))
		time.Sleep(800 * time.Millisecond)
		if err := extendWithout(lease, mem[2]); err != nil {
			t.Fatal(err)
		}
		time.Sleep(400 * time.Millisecond)
		withoutNodes(mem[:1], func() {
			if err := lease.Extend(t.Context(), 10*time.Millisecond); !errors.Is(err, ErrNoQuorum) {
				t.Fatal(err)
			}
		})
		if _, left := mem[2].Get("k"); left < lease.Remaining() {
			t.Errorf("key on n3 has %v left, and the lease %v", left, lease.Remaining())
		}
	})
}

// The extension's quorum includes a node that got the key only after the extension
// had started.
func TestExtendRestoresDeletedKeyBehindSlowAcquire(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(3)
		mem[2].Set(func(b *nodetest.Behaviour) { b.Late = 10 * time.Millisecond })
		lease := acquire(t, newLocker(t, nodes, Config{}), "k")
		mem[0].Delete("k")
		if err := lease.Extend(t.Context(), 10*time.Second); err != nil {
			t.Fatal(err)
		}
		if time.Sleep(time.Second); heldOn(mem, "k", lease.Token()) != 3 {
			t.Errorf("key was not restored; holders: %s", holders(mem, "k"))
		}
	})
}

// Each case deletes the key as "redlock free" does. Whichever nodes the holder
// reaches afterward, no extension may succeed.
func TestFreedLeaseStaysEnded(t *testing.T) {
	for name, c := range map[string]struct {
		nodes, held int // the lease is on the first held nodes
		free        func(lease *Lease, mem []*nodetest.Node)
	}{
		"all nodes":     {3, 3, func(_ *Lease, mem []*nodetest.Node) { deleteAllKeys(mem) }},
		"bare majority": {5, 3, func(_ *Lease, mem []*nodetest.Node) { deleteAllKeys(mem) }},
		"then the nodes restart": {3, 3, func(lease *Lease, mem []*nodetest.Node) {
			deleteAllKeys(mem)
			for _, n := range mem {
				n.Restart(true)
			}
			refreshConnections(lease.locker)
		}},
		"one of three missed": {3, 3, func(_ *Lease, mem []*nodetest.Node) { deleteAllKeys(mem[1:]) }},
		"two of five missed":  {5, 5, func(_ *Lease, mem []*nodetest.Node) { deleteAllKeys(mem[2:]) }},
		"one missed, after a restore": {3, 2, func(lease *Lease, mem []*nodetest.Node) {
			extendWithout(lease)
			deleteAllKeys(mem[1:])
		}},
		"two missed, and the holder has seen a deletion": {5, 4, func(lease *Lease, mem []*nodetest.Node) {
			deleteAllKeys(mem[2:])
			extendWithout(lease, mem[3:]...)
		}},
		"a restore arrives afterward": {3, 2, func(lease *Lease, mem []*nodetest.Node) {
			delayRestore(lease, mem)
			deleteAllKeys(mem)
			time.Sleep(time.Second)
		}},
		"during an extension that needs a late restore": {3, 2, func(lease *Lease, mem []*nodetest.Node) {
			delayRestore(lease, mem)
			mem[1].Set(func(b *nodetest.Behaviour) { b.Late = 10 * time.Millisecond })
			time.AfterFunc(5*time.Millisecond, func() { deleteAllKeys(mem) })
			if err := lease.Extend(context.Background(), lease.locker.ttl); err != nil { // n1 and n3 grant
				t.Errorf("setup: %v", err)
			}
			time.Sleep(time.Second)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			// first is the set of nodes that the holder reaches first, as a bit mask.
			// It then reaches every other set in turn.
			for first := range 1 << c.nodes {
				bubble.Test(t, func(t *testing.T) {
					mem, nodes := memNodes(c.nodes)
					l := newLocker(t, nodes, Config{TTL: 10 * time.Second, DurableNodes: true})
					lease := acquireWithout(t, l, mem[c.held:]...)
					c.free(lease, mem)
					for reached := range 1 << c.nodes {
						var away []*nodetest.Node
						for i, n := range mem {
							if cmp.Or(reached, first)&(1<<i) == 0 {
								away = append(away, n)
							}
						}
						if extendWithout(lease, away...) == nil {
							t.Fatalf("freed lease was extended without %v; holders: %s", away, holders(mem, "k"))
						}
					}
					if !errors.Is(lease.endCause(), ErrLost) {
						t.Errorf("freed lease has %v left", lease.Remaining())
					}
					time.Sleep(10 * time.Second)
					if on := heldOn(mem, "k", lease.Token()); on > 0 {
						t.Errorf("key is left on %d nodes", on)
					}
				})
			}
		})
	}
}

// delayRestore has an extension without n2 send a restore that takes 20 ms to
// reach n3.
func delayRestore(lease *Lease, mem []*nodetest.Node) {
	mem[2].Set(func(b *nodetest.Behaviour) { b.Late = 20 * time.Millisecond })
	extendWithout(lease, mem[1])
}
