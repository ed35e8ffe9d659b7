package sim

import (
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/redlock"
)

// A client is a simulated process. It has a real Locker, a link to each node,
// its own clock, and workers that share the Locker.
type client struct {
	world  *world
	place  int
	id     int // unique among all processes, including crashed ones
	name   string
	clock  *processClock
	links  []*link
	locker *redlock.Locker

	born      time.Duration
	gone      bool // the process crashed; its remaining activity is ignored
	paused    int
	suspended int
	since     time.Duration // start of the current halt
	rests     time.Duration // start of the current suspension
	away      time.Duration // total time spent halted
	jumps     []jump        // in chronological order
	resumed   time.Duration // time of the last resume or clock step
	held      []*event      // events deferred until the process resumes
	workers   []*worker

	released map[redlock.Token]time.Duration // when each token's first release was sent; see checkFlow

	// With Plan.Callers:
	calls   int  // calls in progress
	denied  bool // a node has denied an acquire since calls was last zero
	closing bool // Close has been called
}

func newClient(w *world, place, life int) *client {
	c := &client{
		world: w, born: w.now, place: place, id: life*maxClients + place, name: fmt.Sprint("c", place+1),
		released: map[redlock.Token]time.Duration{},
	}
	if life > 0 {
		c.name += fmt.Sprint("'", life)
	}
	c.clock = newProcessClock(c)
	c.clock.Step(w.now + w.skew(100+uint64(place))) // a replacement process starts at the current simulated time
	for i := range max(1, w.plan.Workers) {
		c.workers = append(c.workers, newWorker(c, i))
	}
	for _, n := range w.nodes {
		c.links = append(c.links, newLink(c, n))
	}
	return c
}

const maxClients = 8

// maxBackoff limits the delays that replace a nil Plan.Backoff.
const maxBackoff = 250 * time.Millisecond

// A jump is time that a client's wall clock counted but its monotonic clock did
// not, because of a suspension or a forward step.
type jump struct{ at, by time.Duration }

func (c *client) jumpsSince(began time.Duration) time.Duration {
	sum := time.Duration(0)
	for _, j := range c.jumps {
		if j.at >= began {
			sum += j.by
		}
	}
	return sum
}

// rank returns the tiebreaker for c's events of the given kind.
func (c *client) rank(kind uint64) uint64 { return kind<<32 | uint64(c.id)<<12 }

// start creates the Locker and starts the workers.
func (c *client) start() {
	c.open()
	w := c.world
	w.mu.Lock()
	w.workers += len(c.workers)
	w.mu.Unlock()
	go c.workers[0].run()
	if others := c.workers[1:]; len(others) > 0 {
		go func() {
			// Connect first. Workers blocked on the initial connections would
			// wake together, and the Go scheduler would decide their order.
			c.locker.Inspect(context.Background(), keyName(6))
			for _, k := range others {
				go k.run()
			}
		}()
	}
}

// open creates the client's Locker.
func (c *client) open() {
	w := c.world
	nodes := make([]redlock.Node, len(c.links))
	for i, l := range c.links {
		nodes[i] = l
	}
	cfg := w.plan.config(c.place)
	cfg.Clock = c.clock
	cfg.Trace = c.hooks()
	cfg.Backoff = w.plan.Backoff
	if cfg.Backoff == nil {
		// Calls that fail at the same instant get the same delay, because the
		// Go scheduler decides which of them calls Backoff first.
		cfg.Backoff = func(n int) time.Duration {
			d := w.dice.on(forBackoff, uint64(c.id), uint64(w.now), uint64(n))
			return d.between(time.Microsecond, min(4*time.Millisecond<<min(n, 6), maxBackoff))
		}
	}
	locker, err := redlock.New(nodes, cfg)
	if err != nil {
		panic(err) // Draw never generates an invalid Config
	}
	c.locker = locker
}

// within returns a context that is canceled after d on the client's clock.
func (c *client) within(d time.Duration) (context.Context, func()) {
	return c.withinParent(context.Background(), d)
}

// withinParent is like within, but the context is also canceled with parent.
func (c *client) withinParent(parent context.Context, d time.Duration) (context.Context, func()) {
	w := c.world
	ctx, cancel := context.WithCancelCause(parent)
	end := &event{whose: c, timer: true, rank: c.rank(rankWorker) + 1, do: func() { cancel(context.DeadlineExceeded) }}
	w.mu.Lock()
	end.at = w.now + max(1, c.clock.real(d))
	w.agenda.set(end)
	w.mu.Unlock()
	return ctx, func() {
		w.mu.Lock()
		w.agenda.drop(end)
		c.unhold(end)
		w.mu.Unlock()
		cancel(nil)
	}
}

// crash kills the process, closing its connections without releasing its
// leases. The Locker is closed in the background with no effect on the nodes.
// world.mu must be held.
func (c *client) crash() {
	w := c.world
	for _, l := range c.links {
		for _, s := range l.node.sockets {
			if s.link == l {
				l.send(&request{conn: s, kind: asksEnd})
			}
		}
	}
	c.gone = true
	w.judge.crashed(c)
	for _, l := range c.links {
		for _, conn := range l.conns {
			conn.fail(errHungUp)
		}
	}
	for _, e := range c.held {
		e.at = max(e.at, w.now+1)
		w.agenda.set(e)
	}
	c.held = nil
	for _, k := range c.workers {
		w.agenda.drop(&k.rest)
		k.wake()
	}
	w.workers++
	go func() {
		c.close(0)
		w.mu.Lock()
		defer w.mu.Unlock()
		w.workers--
	}()
}

// replace starts a new process in place of the crashed c, unless fault
// injection has ended.
func (c *client) replace() {
	w := c.world
	if w.calm {
		return
	}
	next := newClient(w, c.place, c.id/maxClients+1)
	w.clients[c.place] = next
	w.workers++
	go func() {
		next.start()
		w.mu.Lock()
		defer w.mu.Unlock()
		w.workers--
	}()
}

// setClockRate changes the rate of the client's clock and reschedules the
// timers and lease expirations that depend on it.
func (c *client) setClockRate(rate float64) {
	w := c.world
	w.judge.rescaleValidity(c, rate)
	if c.suspended > 0 {
		c.applySuspend()
	}
	for _, e := range slices.Clone(w.agenda) {
		if e.timer && e.whose == c {
			left := float64(e.at-w.now) * c.clock.rate / rate
			e.at = w.now + max(1, time.Duration(math.Ceil(left)))
			w.agenda.set(e)
		}
	}
	c.clock.rate = rate
	if c.suspended == 0 {
		c.clock.SetRate(rate)
	}
}

// close closes the Locker with a timeout of d on the client's clock.
func (c *client) close(d time.Duration) error {
	ctx, cancel := c.within(d)
	defer cancel()
	return c.locker.Close(ctx)
}

// hooks returns a Trace that forwards lease events to the judge.
func (c *client) hooks() *redlock.Trace {
	w := c.world
	seen := func(f func()) {
		w.mu.Lock()
		defer w.mu.Unlock()
		if !c.gone {
			f()
		}
	}
	return &redlock.Trace{
		Lost:        func(e redlock.LostEvent) { seen(func() { w.judge.lost(c, e) }) },
		Extended:    func(e redlock.ExtendEvent) { seen(func() { w.judge.extended(c, e) }) },
		Quarantined: func(e redlock.QuarantineEvent) { seen(func() { w.judge.checkQuarantine(c, e) }) },
	}
}
