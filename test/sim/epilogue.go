package sim

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/redlock"
	backend "github.com/quorumlock/quorumlock/redlock/node"
)

// heal ends all faults.
func (w *world) heal() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.logf("all faults ended")
	w.calm = true
	for _, over := range w.faultEnds {
		w.endFault(over)
	}
}

// epilogue runs after all faults have ended. It checks that no keys remain on
// the nodes, that a free key can be acquired immediately, and that Close leaks
// nothing.
func (w *world) epilogue() {
	p := &w.plan
	wait := p.limit() + 2*dialTimeout + 300*time.Millisecond
	if !p.Timely { // the clock that times out a call may run at half speed
		wait += p.limit()
	}
	if w.counts["nokill"] > 0 || p.Unidentified > 0 { // without CLIENT KILL, releases repeat while delayed requests can arrive
		wait += 2 * p.MaxTTL // an extension may arrive just before the key expires
	}
	w.pass(wait)
	w.checkLeftovers("after all leases were released")
	if d := w.dice.on(forPlan, 1); p.Restores {
		w.checkRestores(&d)
	} else if p.bestEffort && !p.Keeping && d.chance(0.5) {
		w.checkSecondHolder(&d)
	} else if p.schedule.hold() > 0 {
		w.checkSchedule(&d)
	} else if p.Callers {
		w.checkOutcomes(&d)
	} else if p.Mixed {
		if d.chance(0.3) {
			w.checkWaiting(&d)
		}
	} else {
		w.checkLiveness(d.chance(0.4))
	}
	w.close()
	w.pass(w.maxTransit())
	w.checkLeftovers("after all Lockers were closed")
	w.checkClosed()
	if p.Fair {
		w.pass(backend.WaitTime + time.Millisecond)
		w.checkQueuesExpired("after all Lockers were closed")
	}
}

// maxTransit returns the longest time that a message can be in transit after
// all faults have ended.
func (w *world) maxTransit() time.Duration {
	return max(10*time.Millisecond, w.plan.Far) + w.plan.Weather.Slowest
}

// awaitRecovery waits until all clients have reconnected and no node is quarantined.
func (w *world) awaitRecovery() {
	// An idle lane detects a dead connection at its next ping.
	const idlePing = 5 * time.Second
	wait := idlePing + 2*dialTimeout
	if w.counts["forget"] > 0 { // on a blackholed connection, the ping must also time out
		wait += 2 * w.plan.limit()
	}
	if w.plan.FirstMaxTTL != 0 { // the first client may replace a marker that the others have accepted
		wait += idlePing
	}
	if !w.plan.bestEffort {
		wait += w.plan.quarantine()
	}
	w.pass(wait)
}

// checkLiveness checks that every client can acquire a free key (I7). If
// together is set, it also checks a contended key.
func (w *world) checkLiveness(together bool) {
	w.awaitRecovery()
	for i, c := range w.clients {
		if !c.gone {
			w.checkUncontended(c.workers[0], keyName(7)+string(rune('a'+i)), true)
			w.checkUncontended(c.workers[0], keyName(0), false) // may still be held by a crashed process
		}
	}
	if together {
		w.checkContended()
	}
}

// call runs do on a new goroutine and drives the simulation until it returns.
func (w *world) call(do func()) {
	done := false
	go func() {
		do()
		w.mu.Lock()
		defer w.mu.Unlock()
		done = true
	}()
	w.drive(func() bool { return done })
}

// checkUncontended checks that c can acquire a key in one attempt and release
// it (I7). A failed acquire is a violation only if must is set.
func (w *world) checkUncontended(c *worker, name string, must bool) {
	w.call(func() {
		began := w.clockNow()
		lease, err := c.locker.TryAcquire(context.Background(), name)
		switch {
		case err != nil && !must:
			return
		case err != nil:
			c.violates("acquire of a free key failed on healthy nodes: %v", err)
			return
		}
		h := c.registerLease(lease, name, began, 0)
		c.releasing(h)
		if err := lease.Release(context.Background()); err != nil {
			c.violates("release failed on healthy nodes: %v", err)
		}
	})
}

// all calls do concurrently on the first worker of each running client, and
// waits for the calls.
func (w *world) all(do func(c *worker)) { w.runOn(w.liveWorkers(1), do) }

// liveWorkers returns the first n workers of each running client.
func (w *world) liveWorkers(n int) (workers []*worker) {
	for _, c := range w.clients {
		if !c.gone {
			workers = append(workers, c.workers[:n]...)
		}
	}
	return workers
}

// runOn calls do concurrently for each worker, and waits for the calls.
func (w *world) runOn(there []*worker, do func(c *worker)) {
	left := len(there)
	for _, c := range there {
		go func() {
			do(c)
			w.mu.Lock()
			defer w.mu.Unlock()
			left--
		}()
	}
	w.drive(func() bool { return left == 0 })
}

// checkContended checks that clients competing for one key all acquire it
// eventually (I7).
func (w *world) checkContended() {
	w.all(func(c *worker) {
		ctx, cancel := c.within(20 * time.Second)
		defer cancel()
		name := keyName(8)
		began := w.clockNow()
		lease, err := c.locker.Acquire(ctx, name)
		if err != nil {
			c.violates("acquire of a contended key with a 20s timeout failed on healthy nodes: %v", err)
			return
		}
		h := c.registerLease(lease, name, began, 0)
		c.sleep(time.Millisecond)
		c.releasing(h)
		lease.Release(context.Background())
	})
}

// close closes all Lockers.
func (w *world) close() {
	patience := 20 * time.Second
	if w.plan.Unidentified > 0 {
		// A lease can outlast the faults by MaxTTL. If its requests went unanswered on a
		// connection that cannot be killed, the repeated releases start only then.
		patience += w.plan.MaxTTL
	}
	w.all(func(c *worker) {
		w.mu.Lock()
		w.judge.closing(c.client)
		w.mu.Unlock()
		if err := c.close(patience); err != nil {
			c.violates("Close: %v", err)
		}
		if _, err := c.locker.TryAcquire(context.Background(), keyName(9)); !errors.Is(err, redlock.ErrClosed) {
			c.violates("acquire after Close: %v", err)
		}
	})
}

// checkLeftovers checks that every remaining key belongs to a crashed process,
// an unreleased lease or an overdue request (I6), or to a job. It skips nodes that were
// restored from old data. It also skips nodes whose clock was set back, because
// their keys outlive the TTL for which clients retry a release.
func (w *world) checkLeftovers(when string) {
	for _, n := range w.nodes {
		if n.restored || n.setBack {
			continue
		}
		for e := range n.data.locks() {
			if n.wall().Milliseconds() > e.until || outlastsRun(e.name) {
				continue
			}
			token := e.token
			h := w.judge.byToken[token]
			held := h != nil && h.onNodes(w.now)
			if o := w.owners[token]; o == nil || !o.gone && !held && !slices.Contains(n.overdue, token) {
				w.violates("%s still has %s with token %s %s", n.name, e.name, token, when)
			}
		}
	}
}

// checkClosed checks that closed Lockers have left no connections or timers
// (I9). The synctest bubble detects leaked goroutines.
func (w *world) checkClosed() {
	for _, n := range w.nodes {
		for _, s := range n.sockets {
			if !s.link.client.gone && !s.silent { // a node never sees a blackholed connection close
				w.violates("%s still has a connection from %s after Close", n.name, s.link.client.name)
			}
		}
	}
	for _, e := range slices.Clone(w.agenda) {
		if e.timer && e.whose != nil && !e.whose.gone {
			w.violates("%s still has an active timer after Close", e.whose.name)
		}
	}
}
