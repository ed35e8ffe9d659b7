package sim

import (
	"errors"
	"time"

	"github.com/quorumlock/quorumlock/redlock"
)

// A job carries a handed-over lease through a queue that may deliver it any
// number of times.
type job struct {
	from  *hold
	token string
	taken bool // a TakeOver has succeeded; guarded by world.mu
}

// produceJob acquires key and hands it over. It returns nil if that fails.
func (c *worker) produceJob(key string) *job {
	w := c.world
	defer c.beginCall()()
	ctx, cancel := c.within(w.plan.beat() / 2)
	defer cancel()
	began := w.clockNow()
	lease, err := c.locker.Acquire(ctx, key)
	if err != nil {
		return nil
	}
	return c.handOver(c.registerLease(lease, key, began, 0))
}

// handOver queues a job for h. It returns nil if the lease has ended.
func (c *worker) handOver(h *hold) *job {
	w := c.world
	c.sleep(time.Microsecond)
	if h.lease.Remaining() == 0 {
		return nil
	}
	c.releasing(h)
	token, err := h.lease.HandOver()
	if err != nil || c.isGone() {
		return nil
	}
	j := &job{from: h, token: token}
	w.locked(func() { h.handedOver, w.jobs = true, append(w.jobs, j) })
	return j
}

// consumeJobs receives the newest job a few times.
func (c *worker) consumeJobs(d *dice) {
	w := c.world
	for range 3 {
		if j := w.newestJob(); j != nil && d.chance(0.6) && !c.done() {
			if h, _ := c.takeOver(j, d.chance(0.25), d.about(w.plan.Far, w.plan.beat())); h != nil {
				c.finishJob(d, h)
			}
		}
		c.sleep(d.about(time.Microsecond, w.plan.beat()/4))
	}
}

// newestJob returns the job that was queued last, or nil.
func (w *world) newestJob() *job {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.jobs) == 0 {
		return nil
	}
	return w.jobs[len(w.jobs)-1]
}

// finishJob works under h, and then releases it, hands it over again or lets it expire.
func (c *worker) finishJob(d *dice, h *hold) {
	c.pause(d)
	if d.chance(0.2) {
		return
	}
	if d.chance(0.7) {
		h.kept = true
		h.lease.KeepAlive()
		c.hold(d, h)
	}
	if d.chance(0.8) || c.handOver(h) == nil {
		c.release(h)
	}
}

// takeOver calls TakeOver and checks the result. If bare is set, it passes the
// lock token without the fencing token, as after a crash of the holder.
func (c *worker) takeOver(j *job, bare bool, patience time.Duration) (*hold, error) {
	w, token := c.world, j.token
	if bare {
		token = string(j.from.token)
	}
	ctx, cancel := c.within(patience)
	defer cancel()
	began := w.clockNow()
	var lease *redlock.Lease
	err := c.timed("TakeOver", patience, func() (err error) {
		lease, err = c.locker.TakeOver(ctx, j.from.name, token)
		return err
	})
	if errors.Is(err, redlock.ErrLost) {
		w.locked(func() { w.count("rejected takeover") })
	} else if err != nil && (errors.Is(err, redlock.ErrHeld) || !c.isTrueCause(ctx, err)) {
		c.violates("wrong cause: TakeOver returned %v", err)
	}
	if err != nil {
		return nil, err
	}
	h := c.registerLease(lease, j.from.name, began, w.plan.nodeTimeout(w.plan.TTL))
	w.mu.Lock()
	defer w.mu.Unlock()
	if j.taken && (w.plan.Keeping || !w.plan.bestEffort) { // with BestEffort, a node that is rolled back accepts the token again
		w.violates("token used twice: %s took over %s", c.name, h.name)
	}
	// If bare is set, TakeOver reads the fencing token from the fence counters.
	// These can rise when a lease restores its key on a node that lost it.
	if !bare && h.fence != j.from.fence || h.fence < j.from.fence && w.plan.ordered() {
		w.violates("TakeOver changed the fencing token of %s from %d to %d", h.name, j.from.fence, h.fence)
	}
	for _, o := range w.judge.holds[j.from.number : h.number-1] {
		if o.name == h.name && o.began > j.from.from && w.plan.exclusive() && !j.from.setLate && !w.judge.record(h.name).excused { // see docs/safety.md
			w.violates("%s took over %s after %s had held it", c.name, h.name, o.client.name)
		}
	}
	j.taken, h.inherited = true, true
	return h, nil
}
