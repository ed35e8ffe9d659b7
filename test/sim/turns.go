package sim

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/redlock"
)

// turns is the state of a workload of DrawProgress. Except for ctx and stop, its
// fields are guarded by world.mu.
type turns struct {
	ctx  context.Context // canceled when the workload has passed or failed
	stop func()

	steady time.Duration // when the measurement starts; zero until that is known
	of     []turnCount   // indexed by client.place
	total  int           // number of turns since steady

	holders int           // number of calls that hold their leases
	freed   time.Duration // when holders last became zero
	idle    time.Duration // time without a holder since steady
	stalled event         // fires when there has been no holder for too long
}

// A turnCount describes the turns of one process. A turn is a grant, together with
// the further grants to that process while the first is held.
type turnCount struct {
	began  time.Duration // start of the latest turn
	n      int           // number of turns since turns.steady
	passed []int         // turns of each process since the later of began and turns.steady
}

func newTurns(w *world) *turns {
	t := &turns{of: make([]turnCount, w.plan.Clients)}
	t.ctx, t.stop = context.WithCancel(context.Background())
	for i := range t.of {
		t.of[i].passed = make([]int, len(t.of))
	}
	t.stalled = event{rank: rankJudge << 32, do: func() {
		w.failProgress("the key had no holder for %v, although clients were waiting", w.now-t.freed)
	}}
	return t
}

// failProgress reports a violation and ends the workload, unless it has ended.
func (w *world) failProgress(format string, args ...any) {
	if w.turns.ctx.Err() == nil {
		w.violates(format, args...)
		w.turns.stop()
	}
}

// runProgress is the workload of DrawProgress.
func (c *worker) runProgress(d *dice) {
	w, g := c.world, &c.world.plan.progress
	c.locker.Inspect(context.Background(), keyName(6)) // wait for the first connections
	c.sleep(d.between(0, w.plan.roundTrip()))
	switch {
	case g.lag > 0 && c.place == 0:
		c.waitSlowly(d)
	case g.lag > 0:
		c.tryFreeKey(d)
	case c.place >= g.streams:
		w.locked(w.beginTurns)
		for w.turns.ctx.Err() == nil {
			c.takeTurn(w.turns.ctx, d)
		}
	case c.number == 0:
		w.locked(w.beginTurns)
		c.runStream(d)
	}
}

// runStream starts calls with a deadline, without waiting for earlier ones.
func (c *worker) runStream(d *dice) {
	w, g := c.world, &c.world.plan.progress
	for n := 0; w.turns.ctx.Err() == nil; n++ {
		caller, d2 := newWorker(c.client, len(c.workers)+n%1000), d.on(uint64(n))
		w.locked(func() { w.workers++ })
		go func() {
			defer w.locked(func() { w.workers-- })
			caller.takeTurnInTime(&d2)
		}()
		if g.regular {
			c.sleep(g.spacing)
		} else {
			c.sleep(d.between(g.spacing/2, g.spacing*3/2))
		}
	}
}

// takeTurnInTime is like takeTurn, but waits only until the plan's deadline, if any.
func (c *worker) takeTurnInTime(d *dice) {
	w, g := c.world, &c.world.plan.progress
	ctx := w.turns.ctx
	if g.deadline > 0 {
		var cancel func()
		ctx, cancel = c.withinParent(ctx, g.deadline)
		defer cancel()
		if !g.cancels {
			ctx = deadlineContext{ctx, w, w.clockNow() + g.deadline}
		}
	}
	c.takeTurn(ctx, d)
}

// takeTurn waits for the client's keys until ctx is done, holds them and releases them.
func (c *worker) takeTurn(ctx context.Context, d *dice) {
	w := c.world
	holds, err := c.acquireKeys(ctx, d)
	if err != nil {
		w.locked(func() {
			w.logf("%s gives up: %v", c.name, err)
			if ctx.Err() == nil || class(err) == classOther {
				w.failProgress("%s: wrong cause: a waiting call returned %v", c.name, err)
			} else if errors.Is(context.Cause(ctx), context.DeadlineExceeded) {
				w.count("deadline passed")
			}
		})
		return
	}
	w.locked(func() { w.beginHold(c.client) })
	c.sleep(w.plan.progress.hold)
	w.locked(w.endHold)
	for _, h := range slices.Backward(holds) {
		c.release(h)
	}
	// The driver queries these leases after every event, so keep only the latest.
	w.locked(func() { w.judge.ended = w.judge.ended[max(0, len(w.judge.ended)-4):] })
}

// acquireKeys makes the call that the plan assigns to the client.
func (c *worker) acquireKeys(ctx context.Context, d *dice) (holds []*hold, err error) {
	p, began := &c.world.plan, c.world.clockNow()
	keys, timeout := p.keysOf(c.place), p.nodeTimeout(p.TTL)
	if len(keys) > 1 {
		leases, err := c.locker.AcquireAll(ctx, keys)
		if err != nil {
			return nil, err
		}
		for _, key := range keys {
			holds = append(holds, c.registerLease(leases[key], key, began, timeout))
		}
		return holds, nil
	}
	cl := c.drawClaim(d)
	if cl.slots == 0 {
		cl.key = keys[0]
		cl.shared = cl.shared || p.progress.firstReads && c.place == 0 || p.progress.firstWrites && c.place > 0
	}
	var lease *redlock.Lease
	if lease, err = cl.acquire(ctx, c.locker); err != nil {
		return nil, err
	}
	return []*hold{c.registerClaim(lease, cl, began, timeout)}, nil
}

// keysOf returns the keys that the client with the given index locks, in sorted order.
func (p *Plan) keysOf(client int) (keys []string) {
	if fromLast := p.Clients - 1 - client; fromLast < p.progress.single {
		return []string{keyName(p.Keys - 1 - fromLast%p.Keys)}
	}
	for i := range p.Keys {
		keys = append(keys, keyName(i))
	}
	return keys
}

// beginTurns records that a client starts to call. The steady state begins when
// the first deadlines of all clients have passed.
func (w *world) beginTurns() {
	t := w.turns
	t.steady = w.now + w.plan.progress.deadline
	if t.holders == 0 {
		w.watchFreeKey()
	}
}

// watchFreeKey reports a violation unless a call gets a lease soon (I18).
func (w *world) watchFreeKey() {
	t := w.turns
	t.freed, t.stalled.at = w.now, w.now+w.plan.longestIdle()
	w.agenda.set(&t.stalled)
}

// endHold records that a call is about to release its leases.
func (w *world) endHold() {
	w.turns.holders--
	if w.turns.holders == 0 {
		w.watchFreeKey()
	}
}

// beginHold records that a call of c has got its leases, and checks the progress so far.
func (w *world) beginHold(c *client) {
	t, p := w.turns, &w.plan
	mine := &t.of[c.place]
	t.holders++
	if t.holders == 1 && w.now > t.steady {
		t.idle += w.now - t.freed
	}
	w.agenda.drop(&t.stalled)
	if mine.began != 0 && w.now < mine.began+p.progress.hold || t.ctx.Err() != nil {
		return
	}
	mine.began = w.now
	if w.now <= t.steady {
		return
	}
	mine.n++
	t.total++
	clear(mine.passed)
	if p.progress.overload {
		w.checkStarvation(c)
	} else {
		w.checkIdleTime()
	}
}

// checkStarvation checks that the turn that c has begun does not keep another
// process waiting for too many turns (I17). It ends the workload once every process
// has had Plan.Acts turns.
func (w *world) checkStarvation(c *client) {
	t, p := w.turns, &w.plan
	for i, o := range t.of {
		if i == c.place {
			continue
		}
		o.passed[c.place]++
		if most := p.mostTurns(c.place, i); o.passed[c.place] > most {
			w.failProgress("%s starved: %s had more than %d turns while it had none", w.clients[i].name, c.name, most)
		}
	}
	if !slices.ContainsFunc(t.of, func(o turnCount) bool { return o.n < p.Acts }) {
		w.count("overload checked")
		t.stop()
	}
}

// checkIdleTime ends the workload after Plan.Acts turns, and checks how long the key
// was free between them (I18).
func (w *world) checkIdleTime() {
	t, p := w.turns, &w.plan
	if t.total < p.Acts {
		return
	}
	if most := p.mostIdle(); t.idle > most {
		w.failProgress("the key had no holder for %v in %d turns, more than %v", t.idle, t.total, most)
	}
	w.count("minority checked")
	t.stop()
}

// waitSlowly is the workload of the slow client, whose attempts all time out.
func (c *worker) waitSlowly(d *dice) {
	w := c.world
	// The release of the first attempt follows its reply, and so arrives within two
	// round trips.
	w.locked(func() { w.turns.steady = w.now + 2*(w.plan.progress.lag+w.plan.roundTrip()) })
	for w.turns.ctx.Err() == nil && len(w.clients) > 1 {
		c.takeTurnInTime(d)
		c.pause(d)
	}
}

// tryFreeKey tries Plan.Acts times for the key that the slow client waits for. At most
// a tenth of the tries may fail (I19).
func (c *worker) tryFreeKey(d *dice) {
	w, p := c.world, &c.world.plan
	defer w.turns.stop()
	var failures []error
	for tries := 0; tries < p.Acts; {
		c.sleep(d.between(0, p.progress.lag))
		began, steady := w.clockNow(), false
		w.locked(func() { steady = w.turns.steady != 0 && began > w.turns.steady })
		if !steady {
			continue
		}
		tries++
		lease, err := c.locker.TryAcquire(context.Background(), keyName(0))
		if err != nil {
			failures = append(failures, err)
			continue
		}
		h := c.registerLease(lease, keyName(0), began, p.nodeTimeout(p.TTL))
		c.pause(d)
		c.release(h)
	}
	w.locked(func() {
		w.count("slow client checked")
		if 10*len(failures) > p.Acts {
			w.failProgress("a slow client kept a free key from %s in %d of %d tries: %v", c.name, len(failures), p.Acts, failures[0])
		}
	})
}
