package sim

import (
	"context"
	"slices"

	"github.com/quorumlock/quorumlock/redlock"
)

// DrawRestores returns a plan of one of the other workloads, with Restores set.
func DrawRestores(seed uint64) Plan {
	d := dice(mix(seed)).on(forRestores)
	p := pick(&d, Draw, DrawCallers, DrawStrict, DrawFair)(seed)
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
	if d.chance(0.5) {
		w.checkBareMajoritySurvives(d, c, cl, nodes)
	} else {
		w.checkFreedLeaseEnds(d, c, cl, nodes)
	}
	w.pass(w.plan.limit() + 2*dialTimeout) // let the client reconnect and clean up
}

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
	w.during(pick(d, "stop", "loading", "cut"), nodes[:len(nodes)-q], func() {
		lease.KeepAlive()
		c.sleep(w.plan.TTL) // no longer, because MaxHold may allow only one renewal
		if lease.Remaining() == 0 {
			c.violates("lease did not survive the failure of a minority: %v", context.Cause(lease.Context()))
		}
		c.release(h)
	})
	w.count("bare majority survived")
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
		free := &redlock.Op{Kind: redlock.OpRelease, Key: prefix + cl.key, Token: lease.Token(), Fair: cl.shared, Shared: cl.shared}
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
