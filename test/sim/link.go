package sim

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
	backend "github.com/quorumlock/quorumlock/redlock/node"
)

// dialTimeout limits a connection attempt.
const dialTimeout = time.Second + 7*time.Millisecond

// maxCalmDelay is the longest extra one-way delay after the faults have ended.
const maxCalmDelay = 200 * time.Microsecond

var (
	errReset    = errors.New("connection reset")
	errRefused  = errors.New("connection refused")
	errTimeout  = errors.New("i/o timeout")
	errHungUp   = errors.New("connection closed")
	errLoading  = errors.New("LOADING the dataset is being read")
	errReadOnly = errors.New("READONLY no writes to a replica")
	errOOM      = errors.New("OOM command not allowed")
	errNoPerm   = errors.New("NOPERM no permissions")
)

// unread returns the reply for a command that the node rejects without
// executing it.
func unread(op *backend.Op, why error) backend.Reply {
	return backend.Reply{
		Vote: quorum.Unknown, Err: why,
		Nothing: op.Kind == backend.OpAcquire && (op.Counter == "" || why != errNoPerm),
	}
}

// A link is the network path from one client to one node. It implements
// redlock.Node.
type link struct {
	client  *client
	node    *node
	far     time.Duration // minimum round-trip time
	delayed time.Duration // what faults of the kind "delay" add to it

	batches uint64  // number of messages sent; selects the random stream
	cutOut  int     // if positive, requests are held until the link heals
	cutBack int     // if positive, replies are held until the link heals
	conns   []*conn // possibly still connecting; see track
	out     []*request
	back    []func()

	observer observer // used only if the node keeps a marker
}

func newLink(c *client, n *node) *link {
	p, d := &c.world.plan, c.world.dice.on(forDistance, uint64(c.place), uint64(n.id))
	l := &link{client: c, node: n, far: p.Far}
	switch {
	case !p.Zones:
		l.far = d.about(p.Near, p.Far)
	case c.place%p.Nodes == n.id:
		l.far = p.Near
	}
	return l
}

func (l *link) String() string { return l.node.name }

// delay returns a message's one-way latency: half the minimum round trip plus
// the delay from Plan.Weather.
func (l *link) delay(purpose uint64) time.Duration {
	return (l.far+l.delayed+l.lag())/2 + l.extra(purpose)
}

// lag returns the extra round-trip time of a slow client. With Plan.Zones, it spares
// the client's nearby node, unless that alone is a majority.
func (l *link) lag() time.Duration {
	w := l.client.world
	if w.calm || l.client.place > 0 || w.plan.Zones && l.node.id == 0 && len(w.nodes) > 1 {
		return 0
	}
	return w.plan.progress.lag
}

func (l *link) extra(purpose uint64) time.Duration {
	w := l.client.world
	d := w.dice.on(purpose, uint64(l.client.id), uint64(l.node.id), l.batches)
	weather := &w.plan.Weather
	if w.calm {
		return d.between(20*time.Microsecond, maxCalmDelay)
	}
	if w.plan.Apart {
		if l.client.place%len(w.nodes) == l.node.id {
			return weather.Delay / 8
		}
		return weather.Delay
	}
	if d.chance(weather.Slow) {
		w.count("slow")
		return d.about(time.Millisecond, weather.Slowest)
	}
	return d.between(weather.Delay/8, weather.Delay)
}

// Connect implements redlock.Node.
func (l *link) Connect(ctx context.Context, limit time.Duration) (backend.Conn, error) {
	c := &conn{link: l, server: l.node, limit: limit, gathered: make(chan struct{}, 1), over: make(chan struct{})}
	c.next = event{whose: l.client, rank: l.rank(rankReply), do: c.finish}
	c.hello.conn, c.hello.kind = c, asksHello
	l.client.world.locked(func() { l.track(c) })
	if err := c.ask(&c.hello, dialTimeout); err != nil {
		return nil, err
	}
	var err error
	select {
	case err = <-c.hello.result:
	case <-ctx.Done():
		err = context.Cause(ctx)
	}
	if err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

// track makes a new connection a target for faults. Without Plan.Fair, only the
// newest connection is one. world.mu must be held.
func (l *link) track(c *conn) {
	l.conns = append(slices.DeleteFunc(l.conns, func(o *conn) bool {
		return !l.client.world.plan.Fair || o.ended != nil && len(o.inFlight) == 0
	}), c)
}

// send schedules the arrival of r at the node. Requests on one connection are
// delivered in order. world.mu must be held.
func (l *link) send(r *request) {
	c, w := r.conn, l.client.world
	l.batches++
	c.transit = append(c.transit, r)
	w.at(w.now+l.delay(forRequest), l.rank(rankArrive), true, func() { l.arrive(r) })
}

// arrive handles r reaching the node's machine. It holds r until all earlier
// requests on the connection have arrived.
func (l *link) arrive(r *request) {
	if r.conn.silent {
		return
	}
	if l.cutOut > 0 { // heal retransmits r
		l.out = append(l.out, r)
		return
	}
	r.here = true
	for c := r.conn; len(c.transit) > 0 && c.transit[0].here; {
		next := c.transit[0]
		c.transit = c.transit[1:]
		l.enter(next)
	}
}

// enter delivers r to the node's process.
func (l *link) enter(r *request) {
	n, c := r.conn.server, r.conn
	switch {
	case !n.up && n.silent, r.kind == asksEnd && !c.open:
	case r.kind == asksHello && (!n.up || n.refuses > 0):
		l.toClient(c, func() { c.fail(errRefused) })
	case !n.up || r.kind != asksHello && (!c.open || c.run != n.run):
		c.reset()
	default:
		if r.kind == asksHello {
			c.open, c.run = true, n.run
			n.sockets = append(n.sockets, c)
		}
		if n.stopped > 0 || len(c.unread) > 0 {
			c.unread = append(c.unread, r)
			return
		}
		n.handle(r)
	}
}

// toClient schedules do on the client's side of c, after the one-way latency.
func (l *link) toClient(c *conn, do func()) {
	w := l.client.world
	if l.client.gone {
		return
	}
	var arrives func()
	arrives = func() {
		switch {
		case l.client.gone || c.silent:
		case l.cutBack > 0:
			l.back = append(l.back, arrives)
		default:
			do()
		}
	}
	l.batches++
	e := &event{at: w.now + l.delay(forReply), rank: l.rank(rankReply), whose: l.client, do: arrives}
	w.agenda.set(e)
}

// heal retransmits the held messages in each direction that is no longer cut.
func (l *link) heal() {
	w := l.client.world
	d := w.dice.on(forHealing, uint64(l.client.id), uint64(l.node.id), uint64(w.now))
	if l.cutOut == 0 {
		out := l.out
		l.out = nil
		for _, r := range out {
			w.at(w.now+d.about(time.Millisecond, 200*time.Millisecond), l.rank(rankArrive), true, func() { l.arrive(r) })
		}
	}
	if l.cutBack == 0 {
		back := l.back
		l.back = nil
		for _, arrives := range back {
			e := &event{at: w.now + d.about(time.Millisecond, 200*time.Millisecond), rank: l.rank(rankReply), whose: l.client, do: arrives}
			w.agenda.set(e)
		}
	}
}

func (l *link) rank(kind uint64) uint64 {
	return l.client.rank(kind) + uint64(l.node.id)
}
