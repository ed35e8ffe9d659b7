package redlocktest_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/bubble"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlocktest"
)

// A waitTest has holders that fill a lock, and two callers that wait for it.
type waitTest struct {
	nodes  redlocktest.Nodes
	held   []*redlock.Lease
	served chan int // receives the index of each waiter while it has its lease
}

// newWaitTest sets up a writer behind readers, or a semaphore.
func newWaitTest(t *testing.T, slots bool) *waitTest {
	w := &waitTest{nodes: redlocktest.NewNodes(3), served: make(chan int, 2)}
	cfg := redlock.Config{Fair: true, TTL: time.Minute, MaxTTL: time.Minute, NodeTimeout: 10 * time.Second}
	holder := w.nodes.Locker(t, cfg)
	hold, queue := holder.AcquireShared, "k"
	if slots {
		hold = func(ctx context.Context, key string) (*redlock.Lease, error) { return holder.AcquireSlot(ctx, key, 1) }
	}
	for len(w.held) < 1 || !slots && len(w.held) < 2 {
		lease, err := hold(t.Context(), "k")
		if err != nil {
			t.Fatal(err)
		}
		w.held = append(w.held, lease)
		await(t, holder, lease.Key(), func(seen *redlock.Inspection) bool { // the lease must be on every node
			return lease.Extend(t.Context(), time.Minute) == nil && !slices.ContainsFunc(seen.Votes, func(v redlock.Vote) bool { return v.Holder == "" })
		})
	}
	for i := range 2 {
		l, waiters := w.nodes.Locker(t, cfg), i+1
		fn := func(context.Context, *redlock.Lease) error { w.served <- i; return nil }
		if slots {
			queue, waiters = []string{"k:slot:0", "k:gate"}[i], 1
			go l.DoSlot(t.Context(), "k", 1, fn)
		} else {
			go l.Do(t.Context(), "k", fn)
		}
		await(t, holder, queue, func(seen *redlock.Inspection) bool { return len(seen.Waiters) == waiters })
	}
	return w
}

// await inspects key until ok reports true.
func await(t *testing.T, l *redlock.Locker, key string, ok func(*redlock.Inspection) bool) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for ; ; time.Sleep(time.Millisecond) {
		if seen, err := l.Inspect(ctx, key); err != nil {
			t.Fatal(err)
		} else if ok(seen) {
			return
		}
	}
}

func TestFaultsWithReadersWaitersAndSlots(t *testing.T) {
	for name, fault := range map[string]func(*waitTest){
		"Down":     func(w *waitTest) { w.nodes[0].Down() },
		"Up":       func(w *waitTest) { w.nodes[0].Down(); w.nodes[0].Up() },
		"Wipe":     func(w *waitTest) { w.nodes[0].Wipe() },
		"Flush":    func(w *waitTest) { w.nodes[0].Flush() },
		"Failover": func(w *waitTest) { w.nodes[0].Failover() },
		"Slow":     func(w *waitTest) { w.nodes[0].Slow(5 * time.Millisecond); w.nodes[1].Slow(5 * time.Millisecond) },
		"Lose":     func(w *waitTest) { w.nodes.Lose(w.held[0].Key()) },
	} {
		for _, slots := range []bool{false, true} {
			test := func(t *testing.T, exact bool) {
				w := newWaitTest(t, slots)
				if exact {
					time.Sleep(time.Second)
				}
				fault(w)
				var want error
				if name == "Lose" {
					want = redlock.ErrLost
				}
				for _, lease := range w.held {
					if want == nil && len(w.served) > 0 {
						t.Error("a waiter was served while the lock was held")
					}
					if err := lease.Release(t.Context()); !errors.Is(err, want) {
						t.Errorf("Release: got %v, want %v", err, want)
					}
				}
				for i := range 2 {
					select {
					case got := <-w.served:
						if exact && got != i {
							t.Errorf("waiter %d was served in position %d", got, i)
						}
					case <-time.After(50 * time.Second): // before the leases expire
						t.Fatal("a waiter was not served")
					}
				}
			}
			name := fmt.Sprintf("%s, slots %t", name, slots)
			t.Run(name, func(t *testing.T) { test(t, false) })
			t.Run(name+" in a bubble", func(t *testing.T) { bubble.Test(t, func(t *testing.T) { test(t, true) }) })
		}
	}
}
