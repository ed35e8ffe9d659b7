package sim

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/redlock"
)

// heal ends all faults.
func (w *world) heal() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.logf("all is well again")
	w.calm = true
	for _, over := range w.faultEnds {
		w.endFault(over)
	}
}

// epilogue checks what holds once everything is well: nothing is left on nodes,
// a free key can be had at once, and Close leaves nothing.
func (w *world) epilogue() {
	p := &w.plan
	wait := p.limit() + 2*dialTimeout + 300*time.Millisecond
	if !p.Timely { // the limit of a call is set by a clock that may run at half its rate then
		wait += p.limit()
	}
	if w.counts["nokill"] > 0 || p.Unidentified > 0 { // then releases are repeated until nothing old can come any more
		wait += 2 * p.MaxTTL // an extension may come at the key's last moment
	}
	w.pass(wait)
	w.checkLeftovers("after all was released")
	if d := w.dice.on(forPlan, 1); p.Callers {
		w.checkOutcomes(&d)
	} else if d.chance(0.3) {
		w.checkLiveness(d.chance(0.4))
	}
	w.close()
	w.pass(w.maxTransit())
	w.checkLeftovers("after all was closed")
	w.checkClosed()
}

// maxTransit is how long what was sent may be under way when all is well.
func (w *world) maxTransit() time.Duration { return 10*time.Millisecond + w.plan.Weather.Slowest }

// awaitRecovery waits until all clients have reconnected and no node is quarantined.
func (w *world) awaitRecovery() {
	// An idle lane finds out that its connection has ended when it asks whether the
	// node is there.
	const idlePing = 5 * time.Second
	wait := idlePing + 2*dialTimeout
	if w.counts["forget"] > 0 { // and one that is silent ends when that has had no answer for long
		wait += 2 * w.plan.limit()
	}
	if w.restarted && !w.plan.Durable {
		wait += max(5*time.Second, w.plan.MaxTTL*102/100+2*time.Second)
	}
	w.pass(wait)
}

// checkLiveness: everybody gets what nobody has (I7).
func (w *world) checkLiveness(together bool) {
	w.awaitRecovery()
	for i, c := range w.clients {
		if !c.gone {
			w.checkUncontended(c.workers[0], keyName(7)+string(rune('a'+i)), true)
			w.checkUncontended(c.workers[0], keyName(0), false) // a process that has crashed may have left it
		}
	}
	if together {
		w.checkContended()
	}
}

// call runs something of a client's library to its end.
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

// checkUncontended: a key that nobody has is had in one attempt (I7).
func (w *world) checkUncontended(c *worker, name string, must bool) {
	w.call(func() {
		began := w.clockNow()
		lease, err := c.locker.TryAcquire(context.Background(), name)
		switch {
		case err != nil && !must:
			return
		case err != nil:
			c.violates("all is well, and a free key cannot be had: %v", err)
			return
		}
		h := c.registerLease(lease, name, began, 0)
		c.releasing(h)
		if err := lease.Release(context.Background()); err != nil {
			c.violates("all is well, and a lease cannot be released: %v", err)
		}
	})
}

// all runs something for every client at once, to its end.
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

// checkContended: of those who want one key at once each gets it (I7).
func (w *world) checkContended() {
	w.all(func(c *worker) {
		ctx, cancel := c.within(20 * time.Second)
		defer cancel()
		name := keyName(8)
		began := w.clockNow()
		lease, err := c.locker.Acquire(ctx, name)
		if err != nil {
			c.violates("all is well, and a contended key cannot be had in 20 s: %v", err)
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
	w.all(func(c *worker) {
		w.mu.Lock()
		w.judge.closing(c.client)
		w.mu.Unlock()
		if err := c.close(20 * time.Second); err != nil {
			c.violates("Close: %v", err)
		}
		if _, err := c.locker.TryAcquire(context.Background(), keyName(9)); !errors.Is(err, redlock.ErrClosed) {
			c.violates("acquire after Close: %v", err)
		}
	})
}

// checkLeftovers: what is on the nodes is of processes that have crashed, or was given back
// by a restore, or is held by somebody who will not release it (I6). Where a clock was
// set back keys live longer than their clients can know: a release that could not be
// sent is owed for a TTL only.
func (w *world) checkLeftovers(when string) {
	for _, n := range w.nodes {
		if n.restored || n.setBack {
			continue
		}
		for name, k := range n.data.locks() {
			if n.wall().Milliseconds() > k.Until {
				continue
			}
			token := redlock.Token(k.Text)
			h := w.judge.byToken[token]
			held := h != nil && h.onNodes(w.now)
			if o := w.owners[token]; o == nil || !o.gone && !held && !slices.Contains(n.overdue, token) {
				w.violates("%s has %s with token %s %s", n.name, name, token, when)
			}
		}
	}
}

// checkClosed: nothing of a Locker that was closed is left (I9). That no goroutine
// is, the bubble sees to.
func (w *world) checkClosed() {
	for _, n := range w.nodes {
		for _, s := range n.sockets {
			if !s.link.client.gone && !s.silent { // the node does not hear of the end of those
				w.violates("%s has a connection of %s after Close", n.name, s.link.client.name)
			}
		}
	}
	for _, e := range slices.Clone(w.agenda) {
		if e.timer && e.whose != nil && !e.whose.gone {
			w.violates("a timer of %s is set after Close", e.whose.name)
		}
	}
}
