package sim

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/redlock"
)

// runMixed is the workload of Plan.Mixed.
func (c *worker) runMixed(d *dice) {
	p := &c.world.plan
	c.sleep(d.between(0, 2*p.Think))
	for acts := p.Acts; acts > 0 && !c.done(); acts-- {
		c.actMixed(d, c.drawClaim(d))
		if p.ReadFor > 0 && d.chance(0.5) { // challenge the readers later, too
			acts++
			c.sleep(d.between(0, p.ReadFor))
		}
		c.sleep(d.between(time.Microsecond, 2*p.Think))
	}
}

// drawClaim returns a random claim that the client's configuration allows.
func (c *worker) drawClaim(d *dice) claim {
	p := &c.world.plan
	if d.chance(p.Mix.Semaphore) {
		return claim{key: "s", slots: p.slots()}
	}
	return claim{key: keyName(d.below(p.Keys)), shared: d.chance(p.Mix.Reads) && p.isFair(c.place)}
}

// slots returns the size of the plan's semaphores.
func (p *Plan) slots() int { return max(1, p.Slots) }

// actMixed makes one call for cl and, on success, holds the lease for a while.
func (c *worker) actMixed(d *dice, cl claim) {
	p := &c.world.plan
	defer c.beginCall()()
	if d.chance(p.Mix.Closes) {
		c.closeAfter(d.about(time.Microsecond, p.beat()/2), d.about(time.Millisecond, 2*p.beat()))
	}
	if !d.chance(p.Mix.Patient) {
		c.act(d, cl)
		return
	}
	c.acquireAndHold(d, cl, p.nodeTimeout(p.TTL), -1, func() (*redlock.Lease, error) { return c.acquirePatiently(cl) })
}

// acquirePatiently waits for cl without a deadline. The faults can end meanwhile;
// see awaitPatientCalls.
func (c *worker) acquirePatiently(cl claim) (*redlock.Lease, error) {
	w := c.world
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	w.locked(func() { c.giveUp, w.patient = cancel, w.patient+1 })
	lease, err := cl.acquire(ctx, c.locker)
	w.mu.Lock()
	defer w.mu.Unlock()
	c.giveUp, w.patient = nil, w.patient-1
	switch {
	case c.gone:
	case c.closing && errors.Is(err, redlock.ErrClosed):
		w.count("close during wait")
	case err != nil:
		w.violates("%s: a waiter never acquired %s: %v", c.name, cl.key, err)
	case w.calm:
		w.count("waiter served after faults")
	}
	return lease, err
}

// workloadDone reports whether all workers have finished, except for those that
// are still in acquirePatiently after Plan.Length.
func (w *world) workloadDone() bool {
	return w.workers == 0 || w.workers == w.patient && w.now > w.plan.Length
}

// awaitPatientCalls runs the remaining calls after the faults have ended. It cancels
// them if nobody holds a lease for longer than recovery can take (I12).
func (w *world) awaitPatientCalls() {
	p := &w.plan
	limit := 30*time.Second + 2*p.maxTTL(0) + 2*p.quarantine()
	for w.workers > 0 && !w.hung {
		began := w.now
		w.drive(func() bool { return w.workers == 0 || w.now > began+limit || len(w.agenda) == 0 })
		if slices.ContainsFunc(w.judge.holds, func(h *hold) bool { return h.open(began) || h.released > began }) && len(w.agenda) > 0 {
			continue
		}
		for _, c := range w.liveWorkers(max(1, p.Workers)) {
			if c.giveUp != nil {
				c.giveUp()
			}
		}
		w.drive(func() bool { return w.workers == 0 })
	}
}
