package sim

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/quorumlock/quorumlock/redlock"
)

// A worker is a client goroutine that acquires leases.
type worker struct {
	*client
	number int

	rest       event // ends the current sleep
	asleep     bool
	wakeOnLoss *hold            // if non-nil, losing this lease ends the sleep
	woken      chan struct{}    // capacity 1
	has        map[string]*hold // leases acquired by script steps, by key
	doing      Done             // the current script step
	giveUp     func()           // if non-nil, cancels the current call of acquirePatiently
}

func newWorker(c *client, number int) *worker {
	k := &worker{client: c, number: number, woken: make(chan struct{}, 1)}
	k.rest = event{whose: c, timer: true, rank: k.rank(0), do: k.wake}
	return k
}

// rank returns the tiebreaker for the worker's events.
func (c *worker) rank(kind uint64) uint64 {
	return c.client.rank(rankWorker) + 2*uint64(c.number) + kind
}

// run is the body of the worker's goroutine.
func (c *worker) run() {
	c.work()
	w := c.world
	w.mu.Lock()
	defer w.mu.Unlock()
	w.workers--
}

// work runs the script, or a random workload if there is no script.
func (c *worker) work() {
	w := c.world
	if w.plan.Script != nil {
		c.runScript()
		return
	}
	d := w.dice.on(forWork, uint64(c.id)|uint64(c.number)<<32)
	if w.plan.Callers {
		c.runTicks(&d)
		return
	}
	if w.plan.Mixed {
		c.runMixed(&d)
		return
	}
	if w.plan.schedule.hold() > 0 {
		c.runSchedule(&d)
		return
	}
	if w.plan.checksProgress() {
		c.runProgress(&d)
		return
	}
	acts, think := w.plan.Acts, w.plan.Think
	if c.contends() {
		acts, think = 3*acts, think/8
	}
	c.sleep(d.between(0, 2*think))
	for ; acts > 0 && !c.done(); acts-- {
		c.act(&d, claim{key: c.nextKey(&d)})
		c.sleep(d.between(time.Microsecond, 2*think))
	}
}

// contends reports whether the worker always competes for the first key.
func (c *worker) contends() bool { return c.number%2 == 1 }

// nextKey returns the key to acquire next. Worker 0 picks a random shared key,
// odd workers use the first shared key, and the rest each use a private key.
func (c *worker) nextKey(d *dice) string {
	switch {
	case c.number == 0:
		return keyName(d.below(c.world.plan.Keys))
	case c.contends():
		return keyName(0)
	}
	return fmt.Sprint("own", c.place, ".", c.number)
}

// sleep blocks for d on the client's clock, or until the client crashes.
func (c *worker) sleep(d time.Duration) { c.sleepUnlessLost(d, nil) }

// sleepUnlessLost is like sleep, but returns early if h is lost.
func (c *worker) sleepUnlessLost(d time.Duration, h *hold) {
	w := c.world
	w.mu.Lock()
	if c.gone {
		w.mu.Unlock()
		return
	}
	c.rest.at = w.now + max(1, c.clock.real(d))
	if h != nil && h.lost != 0 {
		c.rest.at = w.now + 1
	}
	w.agenda.set(&c.rest)
	c.asleep, c.wakeOnLoss = true, h
	w.mu.Unlock()
	<-c.woken
}

// wake ends the worker's sleep. world.mu must be held.
func (c *worker) wake() {
	if c.asleep {
		c.asleep, c.wakeOnLoss = false, nil
		c.woken <- struct{}{}
	}
}

// isGone reports whether the process has crashed.
func (c *client) isGone() bool {
	c.world.mu.Lock()
	defer c.world.mu.Unlock()
	return c.gone
}

// done reports whether the client's workers should stop starting new calls.
func (c *client) done() bool {
	c.world.mu.Lock()
	defer c.world.mu.Unlock()
	return c.gone || c.closing || c.world.now > c.world.plan.Length
}

// act tries to acquire cl with a random method and, on success, holds it
// for a while.
func (c *worker) act(d *dice, cl claim) {
	p := &c.world.plan
	locker, timeout := c.locker, p.nodeTimeout(p.TTL)
	if d.chance(0.12) {
		ttl := max(d.between(p.TTL/4, p.longestTTL()), 4*p.Timeout)
		view, err := locker.WithTTL(ttl)
		if err != nil {
			panic(err)
		}
		locker, timeout = view, p.nodeTimeout(ttl)
	}
	patience := d.about(500*time.Microsecond, p.beat()*3/2)
	if d.chance(0.5) { // give most calls enough time to finish
		patience += 2 * timeout
	}
	ctx, cancel := c.within(patience)
	defer cancel()
	switch d.below(5) {
	case 0:
		c.timed("Do", -1, func() error {
			// Check how long Do takes to acquire and to release, but not how
			// long the function runs.
			began, stop := c.world.clockNow(), c.startTimer("Do's acquire", patience+timeout)
			defer func() { stop() }()
			return cl.do(ctx, locker, func(_ context.Context, lease *redlock.Lease) error {
				stop()
				h := c.registerClaim(lease, cl, began, timeout)
				c.world.locked(func() { h.running = true })
				h.kept, h.long = true, d.chance(p.Long)
				c.hold(d, h)
				if d.chance(0.1) {
					c.release(h)
				}
				c.releasing(h)
				stop = c.startTimer("Do's release", timeout)
				return nil
			})
		})
	case 1, 2:
		c.acquireAndHold(d, cl, timeout, patience+timeout, func() (*redlock.Lease, error) { return cl.acquire(ctx, locker) })
	default:
		limit := min(patience, timeout*time.Duration(max(1, cl.slots))) // slots are tried one after another
		c.acquireAndHold(d, cl, timeout, limit, func() (*redlock.Lease, error) { return cl.try(ctx, locker) })
	}
}

// acquireAndHold acquires a lease with get, holds it for a while, and then
// releases it or lets it expire.
func (c *worker) acquireAndHold(d *dice, cl claim, timeout, limit time.Duration, get func() (*redlock.Lease, error)) {
	began := c.world.clockNow()
	var lease *redlock.Lease
	var running time.Duration
	c.world.locked(func() { running = began - c.born - c.away })
	if connect := c.connectLimit(); running < connect && limit >= 0 { // the call may wait for the initial connections
		limit += connect
	}
	err := c.timed("acquire", limit, func() (err error) {
		if lease, err = get(); lease != nil && err != nil {
			c.violates("acquire returned both a lease and %v", err)
		}
		return err
	})
	if err != nil {
		return
	}
	h := c.registerClaim(lease, cl, began, timeout)
	h.long = d.chance(c.world.plan.Long) || cl.shared && c.world.plan.ReadFor > 0
	c.pause(d)
	if d.chance(0.25) || h.long {
		h.kept = true
		lease.KeepAlive()
	}
	c.hold(d, h)
	if !h.kept && d.chance(0.15) {
		return // let the lease expire
	}
	c.release(h)
	if d.chance(0.1) {
		c.pause(d)
		if err := lease.Release(context.Background()); !errors.Is(err, redlock.ErrReleased) && !c.done() {
			c.violates("a second Release returned %v", err)
		}
	}
}

// hold keeps h for a random time and extends it up to twice.
func (c *worker) hold(d *dice, h *hold) {
	p := &c.world.plan
	if h.shared && p.ReadFor > 0 {
		c.sleepUnlessLost(p.ReadFor-c.world.clockNow(), h)
	}
	span := d.about(50*time.Microsecond, p.beat()/4)
	switch {
	case d.chance(0.15) && !h.long:
		span = d.between(0, p.beat())
	case d.chance(0.1):
		span = p.beat() + d.between(0, p.beat()/10)
	case h.long:
		span = d.between(p.beat()/2, 4*p.beat())
	}
	for n := d.below(3); n >= 0; n-- {
		c.sleepUnlessLost(d.between(0, 2*span/time.Duration(n+1)), h)
		if n == 0 || !c.holds(h) {
			return
		}
		ttl := d.between(p.TTL/4, p.longestTTL()).Truncate(time.Millisecond)
		patience := d.about(100*time.Microsecond, 2*h.timeout)
		ctx, cancel := c.within(patience)
		err := c.timed("extend", min(patience, h.timeout), func() error { return h.lease.Extend(ctx, ttl) })
		cancel()
		c.pause(d)
		if errors.Is(err, redlock.ErrLost) && h.lease.Remaining() > 0 {
			c.violates("Extend returned ErrLost, but Remaining is positive")
		}
	}
}

// release releases h and checks the result.
func (c *worker) release(h *hold) {
	c.releasing(h)
	err := c.timed("release", h.timeout, func() error { return h.lease.Release(context.Background()) })
	w := c.world
	w.mu.Lock()
	defer w.mu.Unlock()
	w.judge.ended = append(w.judge.ended, h)
	if err == nil && !c.gone {
		w.judge.released(h)
	}
}

// pause sleeps briefly so that the library's goroutines block before the worker
// continues.
func (c *worker) pause(d *dice) { c.sleep(d.between(1, 20*time.Microsecond)) }

// timed makes a call and traces its result. It checks the duration as startTimer
// does, and that an error belongs to one of the documented classes.
func (c *worker) timed(what string, limit time.Duration, call func() error) error {
	w := c.world
	stop := c.startTimer(what, limit)
	err := call()
	took := stop()
	w.mu.Lock()
	defer w.mu.Unlock()
	if c.gone {
		return errHungUp
	}
	w.trace.add(trResult, uint64(c.id), hashOf(what), class(err))
	w.logf("%s %s: %v (after %v)", c.name, what, err, took)
	if class(err) == classOther {
		w.violates("%s: wrong cause: %s returned %v", c.name, what, err)
	}
	return err
}

// startTimer starts to measure a call. stop returns the elapsed time, excluding
// pauses of the process, and checks it against limit on the process's clock. A
// negative limit disables the check.
func (c *worker) startTimer(what string, limit time.Duration) (stop func() time.Duration) {
	w := c.world
	w.mu.Lock()
	defer w.mu.Unlock()
	began, away := w.now, c.away
	return func() time.Duration {
		w.mu.Lock()
		defer w.mu.Unlock()
		took := w.now - began - (c.away - away)
		// Allow 1% for a change of the clock's rate, and 50µs to resume after a pause.
		if limit >= 0 && c.clock.real(limit)*101/100+50*time.Microsecond < took && w.plan.Timely && !c.gone {
			w.violates("%s: %s took %v, want %v at most", c.name, what, took, limit)
		}
		return took
	}
}

// releasing records that h is about to be released.
func (c *client) releasing(h *hold) {
	w := c.world
	w.mu.Lock()
	defer w.mu.Unlock()
	w.judge.releasing(h)
}

// holds reports whether the client is alive and has not been notified that h is
// lost.
func (c *client) holds(h *hold) bool {
	w := c.world
	w.mu.Lock()
	defer w.mu.Unlock()
	return !c.gone && h.lost == 0
}

func (c *client) violates(format string, args ...any) {
	w := c.world
	w.mu.Lock()
	defer w.mu.Unlock()
	if !c.gone {
		w.violates(c.name+": "+format, args...)
	}
}

// clockNow returns the simulated time. w.mu must not be held.
func (w *world) clockNow() time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.now
}

// classes lists the errors that library calls may return.
var classes = []error{
	redlock.ErrHeld, redlock.ErrNoQuorum, redlock.ErrTooSlow, redlock.ErrLost, redlock.ErrReleased,
	redlock.ErrClosed, context.DeadlineExceeded, context.Canceled,
}

const classOther = 99

// class returns a number that identifies err independently of its text: zero
// for nil, its one-based position in classes, or classOther.
func class(err error) uint64 {
	for i, is := range classes {
		if errors.Is(err, is) {
			return uint64(i + 1)
		}
	}
	if err != nil {
		return classOther
	}
	return 0
}

func keyName(i int) string { return "k" + string(rune('0'+i)) }
