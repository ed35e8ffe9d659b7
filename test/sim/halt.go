package sim

import (
	"slices"
	"time"
)

// isHalted reports whether the process is paused or suspended.
func (c *client) isHalted() bool { return c != nil && !c.gone && c.paused+c.suspended > 0 }

// wasHalted reports whether the process is halted, has recently resumed, or has
// recently had its clock stepped. The Locker may then report a lease's expiry
// as late as its next periodic check, although a holder that queries the lease
// sees the expiry immediately.
func (c *client) wasHalted() bool {
	return c.isHalted() || c.resumed != 0 && c.world.now-c.resumed < 110*time.Millisecond
}

// halt pauses the process. If suspend is set, it also stops the monotonic
// clock. world.mu must be held.
func (c *client) halt(suspend bool) {
	w := c.world
	if c.paused+c.suspended == 0 {
		c.since = w.now
	}
	if !suspend {
		c.paused++
		return
	}
	if c.suspended == 0 {
		c.rests = w.now
		c.clock.SetRate(1e-9)
	}
	c.suspended++
}

// unpause undoes one call of halt. When the process resumes, its deferred
// events run in random order.
func (c *client) unpause(suspend bool) {
	w := c.world
	if suspend {
		c.suspended--
		if c.suspended == 0 {
			c.clock.SetRate(c.clock.rate)
			c.applySuspend()
		}
	} else {
		c.paused--
	}
	if c.paused+c.suspended > 0 {
		return
	}
	c.away += w.now - c.since
	c.resumed = w.now
	// Give events that were due at the same time the same new time, because
	// timers set at the same instant have no deterministic order.
	held := c.held
	c.held = nil
	for _, e := range held {
		d := w.dice.on(forResume, uint64(c.id), uint64(w.now), uint64(e.at))
		e.at = max(e.at, w.now+d.between(time.Nanosecond, 20*time.Microsecond))
		w.agenda.set(e)
	}
}

// applySuspend reports the time spent suspended to the client's clock and
// postpones the client's timers by the same amount.
func (c *client) applySuspend() {
	w := c.world
	slept := w.now - c.rests
	c.rests = w.now
	c.jumps = append(c.jumps, jump{w.now, slept})
	c.clock.Suspend(time.Duration(float64(slept) * c.clock.rate))
	for _, e := range slices.Clone(w.agenda) {
		if e.timer && e.whose == c {
			e.at += slept
			w.agenda.set(e)
		}
	}
	for _, e := range c.held {
		if e.timer {
			e.at += slept
		}
	}
}

// unhold removes e from the events deferred by a halt.
func (c *client) unhold(e *event) {
	c.held = slices.DeleteFunc(c.held, func(o *event) bool { return o == e })
}
