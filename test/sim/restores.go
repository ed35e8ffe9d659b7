package sim

import (
	"context"
	"slices"
	"sync"

	"github.com/quorumlock/quorumlock/redlock"
	backend "github.com/quorumlock/quorumlock/redlock/node"
)

// DrawRestores returns a plan of one of the other workloads, with Restores set.
func DrawRestores(seed uint64) Plan {
	d := dice(mix(seed)).on(forRestores)
	p := pick(&d, Draw, DrawCallers, DrawIncidents, DrawFair)(seed)
	p.Restores = true
	return p
}

// checkRestores runs after the faults have ended. It checks that restoring a key
// keeps a lease alive, but does not bring one back.
func (w *world) checkRestores(d *dice) {
	workers := w.liveWorkers(1)
	if len(workers) == 0 || len(w.nodes) < 3 {
		return
	}
	w.awaitRecovery()
	c := pick(d, workers...)
	cl := claim{key: "restored", shared: w.plan.isFair(c.place) && d.chance(0.3)}
	nodes := slices.Clone(w.nodes)
	for i := range nodes { // shuffle
		j := d.below(i + 1)
		nodes[i], nodes[j] = nodes[j], nodes[i]
	}
	if d.chance(0.5) || len(workers) > manyWaiters {
		w.checkBareMajoritySurvives(d, c, cl, nodes)
	} else {
		w.checkFreedLeaseEnds(d, c, cl, nodes)
	}
	w.pass(w.plan.limit() + 2*dialTimeout) // let the client reconnect and clean up
}

// manyWaiters is the number of other clients from which checkBareMajoritySurvives has them
// wait for the lease's key.
const manyWaiters = 12

// during calls f on a new goroutine while the nodes have a fault of the given kind.
func (w *world) during(kind string, nodes []*node, f func()) {
	for _, n := range nodes {
		var end func()
		w.locked(func() { end = kinds[kind].begin(w, Fault{Node: n.id, Client: -1}) })
		defer w.locked(end)
	}
	w.call(f)
}

// acquireWithout acquires cl on all nodes except the given ones. It returns nil if
// that fails.
func (c *worker) acquireWithout(cl claim, nodes []*node) (lease *redlock.Lease) {
	c.world.during("loading", nodes, func() {
		var err error
		if lease, err = cl.try(context.Background(), c.locker); err != nil {
			c.violates("acquire of a free key failed on healthy nodes: %v", err)
		}
		c.sleep(c.world.arrivalGap()) // let all nodes reply
	})
	return lease
}

// checkBareMajoritySurvives acquires a lease on the first nodes only. The largest
// tolerated minority of them then fails before the first renewal (I15).
func (w *world) checkBareMajoritySurvives(d *dice, c *worker, cl claim, nodes []*node) {
	began, q := w.now, majority(len(nodes))
	lease := c.acquireWithout(cl, nodes[q:])
	if lease == nil {
		return
	}
	h := c.registerClaim(lease, cl, began, w.plan.nodeTimeout(w.plan.TTL))
	stopWaiters := w.startWaiters(d, c, cl)
	for _, n := range nodes[q:] {
		if _, has := n.data.find(prefix+cl.key, lease.Token(), n.time()); has {
			c.violates("the majority is not bare: %s has the key", n.name)
		}
	}
	w.during(pick(d, "stop", "loading", "cut"), nodes[:len(nodes)-q], func() {
		lease.KeepAlive()
		c.sleep(w.plan.TTL) // no longer, because MaxHold may allow only one renewal
		if lease.Remaining() == 0 {
			c.violates("lease did not survive the failure of a minority: %v", context.Cause(lease.Context()))
		}
		stopWaiters()
		c.release(h)
	})
	w.count("bare majority survived")
}

// startWaiters has all clients except holder's ask for cl until stop is called, if there are many.
// Either they wait in Acquire, or they keep trying all nodes, as other libraries and earlier
// releases do.
func (w *world) startWaiters(d *dice, holder *worker, cl claim) (stop func()) {
	waiters := slices.DeleteFunc(w.liveWorkers(1), func(c *worker) bool { return c == holder })
	if len(waiters) < manyWaiters {
		return func() {}
	}
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	get, kind := claim.acquire, "waiters in Acquire"
	if d.chance(0.5) {
		get, kind = claim.try, "waiters that keep trying"
	}
	for _, c := range waiters {
		d := w.dice.on(forRestores, uint64(c.id))
		running.Go(func() {
			for c.sleep(d.between(1, maxBackoff)); ctx.Err() == nil; c.sleep(d.between(1, maxBackoff)) {
				if lease, err := get(claim{key: cl.key}, ctx, c.locker); err == nil {
					lease.Release(context.Background()) // the holder reports its loss
				}
			}
		})
	}
	w.pass(2 * maxBackoff)
	w.count(kind)
	return func() {
		cancel()
		running.Wait()
	}
}

// checkFreedLeaseEnds deletes a lease's key, as "redlock free" does. No extension may
// then succeed, whichever nodes it reaches (I16). The judge does not know the lease,
// because the deletion breaks its invariants.
func (w *world) checkFreedLeaseEnds(d *dice, c *worker, cl claim, nodes []*node) {
	q := majority(len(nodes))
	held, missed := len(nodes), 0 // the first held nodes get the key, and the first missed keep it
	if d.chance(0.5) {
		held = q
	} else {
		missed = d.below(len(nodes) - q + 1)
	}
	lease := c.acquireWithout(cl, nodes[held:])
	if lease == nil {
		return
	}
	for _, n := range nodes[missed:] {
		free := &backend.Op{Kind: backend.OpRelease, Key: prefix + cl.key, Token: lease.Token(), Fair: cl.shared, Shared: cl.shared}
		n.data.execute(free, n.time(), true, nil, nil)
	}
	for range 2 * len(nodes) {
		away := slices.DeleteFunc(slices.Clone(nodes), func(*node) bool { return d.chance(0.5) })
		w.during("loading", away, func() {
			if lease.Extend(context.Background(), w.plan.TTL) == nil {
				c.violates("lease was extended after it was freed on %d of %d nodes", len(nodes)-missed, len(nodes))
			}
			c.sleep(w.plan.Far + w.plan.Far/2) // usually enough for a restore
		})
	}
	w.call(func() { lease.Release(context.Background()) })
	w.count("freed lease ended")
}
