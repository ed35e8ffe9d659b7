package sim

import (
	"context"
	"math"
	"time"

	"github.com/quorumlock/quorumlock/clock"
)

// A processClock is a client's skewed view of simulated time, which does not
// advance while goroutines run. Its timers are simulation events, so they fire
// in a fixed order. They are deferred while the process is paused and stop
// counting while its machine is suspended.
type processClock struct {
	*clock.Skewed
	client *client
	rate   float64
	born   clock.Instant
}

func newProcessClock(c *client) *processClock {
	w := c.world
	skewed := clock.NewSkewedOn(func() time.Time { return w.start.Add(time.Duration(w.shown.Load())) }, 1)
	return &processClock{skewed, c, 1, skewed.Now()}
}

// steady returns the process's age by its own clock, including suspended time.
func (p *processClock) steady() time.Duration { return p.Now().Steady(p.born) }

// real returns the simulated time that the clock needs to advance by d. It
// rounds up, as clock.Skewed does.
func (p *processClock) real(d time.Duration) time.Duration {
	if p.rate == 1 {
		return d
	}
	return time.Duration(math.Ceil(float64(d) / p.rate))
}

// NewTimer implements clock.Clock.
func (p *processClock) NewTimer(d time.Duration) clock.Timer {
	t := &timer{clock: p, fired: make(chan time.Time, 1)}
	t.event = event{whose: p.client, timer: true, rank: p.client.rank(rankTimer), do: func() { t.fired <- time.Time{} }}
	t.Reset(d)
	return t
}

// A deadlineContext reports the simulated time at which its Context is canceled.
type deadlineContext struct {
	context.Context
	world *world
	at    time.Duration
}

// Deadline returns a time for which [time.Until] gives the simulated time left. The
// result changes, because the bubble's clock does not advance.
func (c deadlineContext) Deadline() (time.Time, bool) {
	return time.Now().Add(c.at - time.Duration(c.world.shown.Load())), true
}

type timer struct {
	clock *processClock
	event event
	fired chan time.Time
}

func (t *timer) C() <-chan time.Time { return t.fired }

func (t *timer) Reset(d time.Duration) {
	w := t.clock.client.world
	w.mu.Lock()
	defer w.mu.Unlock()
	t.clear()
	t.event.at = w.now + max(1, t.clock.real(d))
	w.agenda.set(&t.event)
}

func (t *timer) Stop() {
	w := t.clock.client.world
	w.mu.Lock()
	defer w.mu.Unlock()
	t.clear()
	w.agenda.drop(&t.event)
}

// clear discards a tick that is unread or deferred by a halt. world.mu must be
// held.
func (t *timer) clear() {
	t.clock.client.unhold(&t.event)
	select {
	case <-t.fired:
	default:
	}
}
