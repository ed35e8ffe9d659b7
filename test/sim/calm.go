package sim

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/nodetest"
	"github.com/quorumlock/quorumlock/redlock"
	backend "github.com/quorumlock/quorumlock/redlock/node"
)

// checkWaiting runs after the faults of a Mixed plan have ended. It checks what
// waiters can expect from healthy nodes. It may close the Lockers.
func (w *world) checkWaiting(d *dice) {
	w.pass(w.maxTransit()) // a crashed client's attempt may still be on its way
	w.checkLiveness(false)
	w.checkQueuesExpired("after all calls had returned")
	all := w.liveWorkers(1)
	for i := range all { // shuffle
		j := d.below(i + 1)
		all[i], all[j] = all[j], all[i]
	}
	fair := slices.DeleteFunc(slices.Clone(all), func(c *worker) bool { return !w.plan.isFair(c.place) })
	switch {
	case len(all) == 0:
	case len(fair) < 2 || d.chance(w.plan.Mix.Semaphore):
		w.checkAllSlotsUsable(all)
	case d.chance(0.8):
		w.checkArrivalOrder(d, fair)
	default:
		w.checkCloseEndsWaits(d, fair)
	}
}

// arrivalGap returns enough time for a call to join a queue on all healthy nodes.
func (w *world) arrivalGap() time.Duration { return 6 * (w.plan.Far + 400*time.Microsecond) }

// mustAcquire acquires and renews a lease that must be available soon. It returns
// nil if that fails.
func (c *worker) mustAcquire(cl claim) *hold {
	ctx, cancel := c.within(20 * time.Second)
	defer cancel()
	began := c.world.clockNow()
	lease, err := cl.acquire(ctx, c.locker)
	if err != nil {
		c.violates("a waiter never acquired %s on healthy nodes: %v", cl.key, err)
		return nil
	}
	h := c.registerClaim(lease, cl, began, c.world.plan.nodeTimeout(c.world.plan.TTL))
	lease.KeepAlive()
	return h
}

// checkArrivalOrder has the workers queue up behind the first, which releases the
// key and at once asks for it again. Only readers may pass each other (I14).
func (w *world) checkArrivalOrder(d *dice, workers []*worker) {
	const key = "order"
	claims := []claim{{key: key}}
	for range workers {
		claims = append(claims, claim{key: key, shared: d.chance(w.plan.Mix.Reads)})
	}
	holds := make([]*hold, len(claims)) // in order of arrival
	serve := func(c *worker, i int, span time.Duration) {
		holds[i] = c.mustAcquire(claims[i])
		if holds[i] != nil {
			c.sleep(span)
			if err := holds[i].lease.Extend(context.Background(), w.plan.TTL); err != nil {
				c.violates("extend failed on healthy nodes: %v", err)
			}
			c.release(holds[i])
		}
	}
	gap := w.arrivalGap()
	w.runOn(workers, func(c *worker) {
		i := slices.Index(workers, c)
		if i == 0 {
			serve(c, 0, time.Duration(len(workers))*gap)
			i = len(workers)
		} else {
			c.sleep(time.Duration(i) * gap)
		}
		serve(c, i, time.Millisecond)
	})
	if slices.Contains(holds, nil) {
		return
	}
	for i, early := range holds {
		for _, late := range holds[i+1:] {
			if late.number < early.number && !(early.shared && late.shared) {
				w.violates("%s overtook %s, which had called %v earlier", late.client.name, early.client.name, late.began-early.began)
			}
		}
	}
	w.count("arrival order checked")
	w.checkUnused(key)
}

// checkAllSlotsUsable has the workers enter one semaphore. None leaves before it is
// full or all have entered.
func (w *world) checkAllSlotsUsable(workers []*worker) {
	cl := claim{key: "pool", slots: w.plan.slots()}
	var returned atomic.Int32
	w.runOn(workers, func(c *worker) {
		c.sleep(time.Duration(1+c.place) * time.Microsecond)
		h := c.mustAcquire(cl)
		returned.Add(1)
		if h == nil {
			return
		}
		for c.sleep(w.arrivalGap()); int(returned.Load()) < min(cl.slots, len(workers)); {
			c.sleep(w.arrivalGap())
		}
		c.release(h)
	})
	w.count("semaphore checked")
	keys := []string{cl.key + ":gate"}
	for i := range cl.slots {
		keys = append(keys, fmt.Sprint(cl.key, ":slot:", i))
	}
	w.checkUnused(keys...)
}

// checkCloseEndsWaits closes the Lockers while the workers wait for a key that a
// foreign client holds.
func (w *world) checkCloseEndsWaits(d *dice, workers []*worker) {
	const key = "foreign"
	for _, n := range w.nodes {
		n.data.Keys[prefix+key] = nodetest.Value{Text: "token"}
	}
	for _, c := range workers {
		cl := claim{key: key, shared: d.chance(w.plan.Mix.Reads)}
		go func() {
			if _, err := cl.acquire(context.Background(), c.locker); !errors.Is(err, redlock.ErrClosed) {
				c.violates("a waiting call returned %v after Close", err)
			}
		}()
	}
	w.settle()
	w.pass(d.between(0, 2*w.arrivalGap()))
	w.close()
	for _, n := range w.nodes {
		delete(n.data.Keys, prefix+key)
	}
	w.count("close checked")
	w.checkUnused(key)
}

// checkUnused checks that the last calls for keys have left nothing on any node,
// without waiting for anything to expire (I6).
func (w *world) checkUnused(keys ...string) {
	w.pass(w.arrivalGap())
	for _, n := range w.nodes {
		for _, key := range keys {
			for _, name := range []string{prefix + key, backend.QueueKey(prefix + key)} {
				if v, there := n.data.Find(name, n.time()); there {
					w.violates("%s still has %s after its last use: %q", n.name, name, v.Text)
				}
			}
		}
	}
}

// checkQueuesExpired checks that no queue or reservation remains (I6). The last
// attempt must be at least node.WaitTime old. It skips the same nodes as
// checkLeftovers.
func (w *world) checkQueuesExpired(when string) {
	for _, n := range w.nodes {
		if n.restored || n.setBack {
			continue
		}
		for name := range n.data.counts {
			if v, _ := n.data.Find(name, n.time()); v.Text == string(backend.Reserved) {
				w.violates("%s still has a reservation for %s %s", n.name, name, when)
			}
			if waiters := n.data.Waiters(name, n.time()); len(waiters) > 0 {
				w.violates("%s still has a queue for %s %s: %v", n.name, name, when, waiters)
			}
		}
	}
}
