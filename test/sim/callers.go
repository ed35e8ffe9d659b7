package sim

import (
	"context"
	"errors"
	"time"

	"github.com/quorumlock/quorumlock/redlock"
)

// runTicks is the workload of Plan.Callers. At each tick, all workers either call
// a function under the same keys or receive the same job.
func (c *worker) runTicks(d *dice) {
	w := c.world
	period := w.plan.beat() * 3 / 4
	for tick := range w.plan.Acts {
		at := time.Duration(tick)*period + period/8
		c.sleepUntil(at)
		if c.done() {
			return
		}
		if shared := w.dice.on(forCallers, uint64(tick)); shared.chance(0.4) {
			if c.place == shared.below(w.plan.Clients) && c.number == 0 {
				c.produceJob(keyName(0))
			}
			c.sleepUntil(at + shared.about(w.plan.Far, period/2))
			c.consumeJobs(d)
			continue
		}
		closes, patience := d.chance(0.25), d.about(time.Millisecond, w.plan.beat())
		c.callUnderLock(pick(d, tryDo, w.pickMethod(d, do, doAll)), []string{keyName(0), keyName(1)}, patience, func(ctx context.Context) error {
			if closes {
				c.closeAfter(d.about(time.Microsecond, period/4), d.about(time.Millisecond, 4*period))
			}
			c.sleep(d.about(time.Millisecond, 2*period)) // the function ignores its context, as during cleanup
			return pick(d, nil, ctx.Err(), redlock.ErrHeld)
		})
	}
}

// sleepUntil sleeps until at. Workers of one process wake a nanosecond apart, so
// that the Go scheduler does not decide their order.
func (c *worker) sleepUntil(at time.Duration) {
	c.sleep(max(1, at-c.world.clockNow()) + time.Duration(c.number))
}

// locked calls f with w.mu held.
func (w *world) locked(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
}

// A method is a way to call a function under a lock.
type method string

const (
	do            method = "Do"
	tryDo         method = "TryDo"
	doAll         method = "DoAll"
	tryAcquireAll method = "TryAcquireAll"
)

// pickMethod returns oneKey or severalKeys at random. If workers share a
// process, it always returns oneKey, because with several keys the Go scheduler
// would decide which worker gets a key.
func (w *world) pickMethod(d *dice, oneKey, severalKeys method) method {
	if w.plan.Workers > 1 {
		return oneKey
	}
	return pick(d, oneKey, severalKeys, severalKeys)
}

// call calls fn under all keys, or under the first if m takes only one.
func (m method) call(ctx context.Context, l *redlock.Locker, keys []string, fn func(context.Context, redlock.Leases) error) error {
	one := func(ctx context.Context, lease *redlock.Lease) error { return fn(ctx, redlock.Leases{keys[0]: lease}) }
	switch m {
	case do:
		return l.Do(ctx, keys[0], one)
	case tryDo:
		return l.TryDo(ctx, keys[0], one)
	case doAll:
		return l.DoAll(ctx, keys, fn)
	}
	leases, err := l.TryAcquireAll(ctx, keys)
	if err != nil {
		return err
	}
	defer leases.Release(ctx)
	return fn(ctx, leases)
}

// callUnderLock calls fn with m, and checks the guarantees that hold under any fault.
func (c *worker) callUnderLock(m method, keys []string, patience time.Duration, fn func(context.Context) error) error {
	w := c.world
	defer c.beginCall()()
	ctx, cancel := c.within(patience)
	defer cancel()
	began, ran := w.clockNow(), false
	var own error
	err := c.timed(string(m), -1, func() error {
		return m.call(ctx, c.locker, keys, func(ctx context.Context, leases redlock.Leases) error {
			for _, key := range keys {
				if lease := leases[key]; lease != nil {
					h := c.registerLease(lease, key, began, 0)
					w.locked(func() { w.judge.enter(h) })
					defer w.locked(func() { w.judge.leave(h) })
				}
			}
			ran, own = true, fn(ctx)
			return own
		})
	})
	switch {
	case redlock.Ran(err) != ran, own != nil && !errors.Is(err, own):
		c.violates("wrong cause: %s returned %v with Ran %t; its function ran: %t", m, err, redlock.Ran(err), ran)
	case !ran && !c.isTrueCause(ctx, err):
		c.violates("wrong cause: %s returned %v", m, err)
	}
	return err
}

// isTrueCause reports whether err, the error of a failed acquire, names only
// causes that actually occurred.
func (c *client) isTrueCause(ctx context.Context, err error) bool {
	c.world.mu.Lock()
	defer c.world.mu.Unlock()
	failure, ok := errors.AsType[*redlock.AttemptError](err)
	switch {
	case !ok, class(err) == classOther, errors.Is(err, redlock.ErrLost),
		errors.Is(err, redlock.ErrClosed) && !c.closing,
		errors.Is(err, context.Canceled) && ctx.Err() == nil:
		return false
	case errors.Is(err, redlock.ErrHeld):
		return (c.denied || failure.Local) && !errors.Is(err, redlock.ErrNoQuorum)
	}
	return true
}

// enter records that a function has started under h.
func (j *judge) enter(h *hold) {
	if !h.client.gone {
		h.running, j.record(h.name).entered = true, h
	}
}

// leave records that h's function has returned. If the lease is still valid, no
// other function may have started under its key.
func (j *judge) leave(h *hold) {
	w := j.world
	if h.client.gone {
		return
	}
	if other := j.record(h.name).entered; other != h && h.open(w.now) && w.plan.exclusive() && !h.excused && !other.excused {
		w.violates("functions overlap under %s: %s started before %s returned", h.name, other.client.name, h.client.name)
	}
	if h.client.closing {
		w.count("close during work")
	}
	j.releasing(h)
}

// beginCall counts a call in progress until end is called. After the last call
// on a closed Locker, the process exits and is replaced.
func (c *client) beginCall() (end func()) {
	w := c.world
	w.locked(func() { c.calls++ })
	return func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		c.calls--
		if c.calls > 0 {
			return
		}
		c.denied = false
		if c.closing {
			w.workers++
			w.after(1, c.rank(rankFault), false, func() {
				w.workers--
				if !c.gone {
					c.crash()
					c.replace()
				}
			})
		}
	}
}

// closeAfter calls Close with a timeout on another goroutine, after delay.
func (c *worker) closeAfter(delay, timeout time.Duration) {
	w, end := c.world, c.beginCall()
	due, cancel := c.within(delay)
	w.locked(func() { w.workers++ })
	go func() {
		defer w.locked(func() { w.workers-- })
		defer end()
		defer cancel()
		<-due.Done()
		w.locked(func() {
			c.closing = true
			w.judge.closing(c.client)
		})
		c.timed("Close", timeout+w.plan.nodeTimeout(w.plan.TTL), func() error { c.close(timeout); return nil })
	}()
}
