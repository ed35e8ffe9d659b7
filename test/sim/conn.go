package sim

import (
	"context"
	"errors"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	backend "github.com/quorumlock/quorumlock/redlock/node"
)

// A conn is a simulated connection, including both endpoints and the requests
// in transit.
type conn struct {
	link  *link
	limit time.Duration
	hello request

	// Client state.
	ended    error         // if non-nil, why the connection is unusable
	over     chan struct{} // closed when ended is set
	inFlight []*request    // calls in progress, in send order
	next     event         // completes inFlight[0]
	gathered chan struct{}

	// Network state.
	transit []*request // requests not yet delivered, in send order
	silent  bool       // all traffic is dropped

	// Node state.
	server *node // link.node, or its former master after a promotion
	peer   backend.Peer
	run    int
	open   bool
	unread []*request

	subscription *subscription // nil unless Subscribe was called
}

// A request is a message from a client to a node.
type request struct {
	conn *conn
	kind asks
	ops  []backend.Op
	into []*backend.Op // the caller's operations, which receive the replies
	id   int64         // for asksKill
	err  error
	last bool // the connection closes after the reply
	here bool // the request has reached the node's machine

	nudge      bool // an extra batch without operations; see Nudge
	marker     markerRequest
	reading    reading
	unanswered int // number of operations at the end of ops whose replies are lost

	// State of the waiting client.
	sent     time.Duration
	overdue  event      // times out the request
	answered bool       // the reply has arrived
	result   chan error // receives the result of the call
}

type asks uint8

const (
	asksHello asks = iota
	asksBatch
	asksKill
	asksMarker
	asksSubscribe
	asksPing // tests a subscribed connection
	asksEnd  // the client has closed the connection
)

// Peer implements backend.Conn.
func (c *conn) Peer() backend.Peer {
	if c.link.node.unidentified() {
		return backend.Peer{RoundTrip: c.peer.RoundTrip}
	}
	return c.peer
}

// Pipelines lets a lane send extra batches while it awaits a slow reply.
func (c *conn) Pipelines() bool { return true }

// Gather implements backend.Conn. It returns once all other goroutines are
// blocked.
func (c *conn) Gather() {
	w := c.link.client.world
	w.mu.Lock()
	w.parked = append(w.parked, c)
	w.mu.Unlock()
	<-c.gathered
}

// Send implements backend.Conn.
func (c *conn) Send(_ context.Context, batch []*backend.Op) error {
	return c.call(c.newBatch(batch))
}

// Nudge sends a health check that does not read the marker.
func (c *conn) Nudge(context.Context) error {
	r := c.newBatch(nil)
	r.nudge = true
	return c.call(r)
}

// newBatch returns a request for the operations in batch.
func (c *conn) newBatch(batch []*backend.Op) *request {
	r := &request{conn: c, kind: asksBatch, into: batch, ops: make([]backend.Op, 0, len(batch))}
	for _, op := range batch {
		r.ops = append(r.ops, *op)
		if op.Waiter != nil {
			r.ops[len(r.ops)-1].Waiter = c.link.client.aliasWaiter(*op.Waiter)
		}
	}
	return r
}

// Idle blocks until the connection fails or ctx is canceled. Like a real
// connection, it detects a disconnect while no request is in flight.
func (c *conn) Idle(ctx context.Context) error {
	select {
	case <-c.over:
		w := c.link.client.world
		w.mu.Lock()
		defer w.mu.Unlock()
		return c.ended
	case <-ctx.Done():
		return nil
	}
}

// Kill implements backend.Conn.
func (c *conn) Kill(_ context.Context, id int64) error {
	r := &request{conn: c, kind: asksKill, id: id}
	if err := c.call(r); err != nil {
		return err
	}
	return r.err
}

// Facts implements backend.Conn. Simulated clients never call it.
func (c *conn) Facts(context.Context, string, clock.Clock) (*backend.Facts, error) {
	return nil, errors.ErrUnsupported
}

// Close implements backend.Conn.
func (c *conn) Close() error {
	w := c.link.client.world
	w.mu.Lock()
	defer w.mu.Unlock()
	c.close()
	return nil
}

func (c *conn) close() {
	if c.ended != errHungUp && !c.link.client.gone {
		c.link.send(&request{conn: c, kind: asksEnd})
	}
	c.fail(errHungUp)
}

// call sends r and waits for the reply.
func (c *conn) call(r *request) error {
	if err := c.ask(r, c.limit); err != nil {
		return err
	}
	return <-r.result
}

// ask sends r without waiting. If it returns nil, r.result receives the
// outcome.
func (c *conn) ask(r *request, limit time.Duration) error {
	w := c.link.client.world
	w.mu.Lock()
	defer w.mu.Unlock()
	return c.askLocked(r, limit)
}

// askLocked is like ask, but world.mu must be held.
func (c *conn) askLocked(r *request, limit time.Duration) error {
	w := c.link.client.world
	if c.link.client.gone {
		return errHungUp
	}
	r.sent, r.result = w.now, make(chan error, 1)
	if r.marker.key != "" && !c.link.node.keepsMarker() {
		w.violates("%s used the marker of %s, which must have none", c.link.client.name, c.link.node.name)
	}
	if w.plan.bestEffort {
		w.judge.observeExtends(r)
	} else if c.subscription == nil {
		w.judge.observeRequest(r)
	}
	if len(c.inFlight) > 0 && c.ended == nil {
		w.beside++
		c.checkKeys(r)
		c.checkDepth()
	}
	if r.kind == asksBatch && c.ended == nil {
		c.checkFlow(r)
	}
	c.inFlight = append(c.inFlight, r)
	if c.ended != nil {
		// Delay the failure so that its effects do not race with other lanes
		// that are building batches at this instant.
		if len(c.inFlight) == 1 { // otherwise finish reaches r after the earlier calls
			d := w.dice.on(forReply, uint64(c.link.client.id), uint64(c.link.node.id), c.link.batches)
			c.next.at = w.now + d.between(time.Microsecond, 20*time.Microsecond)
			w.agenda.set(&c.next)
		}
		return nil
	}
	r.overdue = event{
		at: w.now + c.link.client.clock.real(limit), rank: c.link.rank(rankLimit), whose: c.link.client,
		do: func() { c.fail(errTimeout) },
	}
	w.agenda.set(&r.overdue)
	c.link.send(r)
	return nil
}

// fail closes the client's side of the connection and fails all calls in
// flight. world.mu must be held.
func (c *conn) fail(why error) {
	failing := c.ended != nil // and its calls are already completing one at a time
	c.end(why)
	if !failing {
		c.finish()
	}
}

// end marks the connection unusable and records the cause. world.mu must be
// held.
func (c *conn) end(why error) {
	if c.ended == nil {
		close(c.over)
		if len(c.inFlight) == maxBatches {
			c.link.client.world.count("full pipeline broken")
		}
	}
	if c.ended == nil || why == errHungUp {
		c.ended = why
	}
}

// finish completes the oldest call in flight, if it is ready, and schedules the
// next. Calls complete a nanosecond apart so that the Go scheduler does not
// decide their order. world.mu must be held.
func (c *conn) finish() {
	if !c.settled() {
		return
	}
	r := c.inFlight[0]
	if c.ended == nil {
		c.readReply(r)
	}
	c.inFlight = c.inFlight[1:]
	w := c.link.client.world
	w.agenda.drop(&r.overdue)
	c.link.client.unhold(&r.overdue)
	r.result <- c.ended
	if c.settled() {
		c.next.at = w.now + 1
		w.agenda.set(&c.next)
	}
}

// settled reports whether there is a call in flight and the oldest one can
// return.
func (c *conn) settled() bool {
	return len(c.inFlight) > 0 && (c.ended != nil || c.inFlight[0].answered)
}

// readReply delivers the reply to r on the client's side.
func (c *conn) readReply(r *request) {
	for i, op := range r.into {
		for j := range len(r.ops) - r.unanswered { // the node may have reordered r.ops
			if o := &r.ops[j]; o.Kind == op.Kind && o.Key == op.Key && o.Token == op.Token {
				r.into[i].Reply = o.Reply
			}
		}
	}
	if r.kind == asksHello {
		c.peer.RoundTrip = c.link.client.world.now - r.sent
	}
	if r.last {
		c.end(errReset)
	} else if w := c.server.world; w.plan.bestEffort {
		w.judge.observeExtendReplies(r)
	} else if c.server.keepsMarker() {
		w.judge.observeReply(r)
	}
}

// checkKeys checks that r shares no key with another batch in flight.
func (c *conn) checkKeys(r *request) {
	for _, other := range c.inFlight {
		for _, a := range other.ops {
			for _, b := range r.ops {
				if a.Key == b.Key {
					c.link.client.world.violates("%s has two batches in flight to %s for key %s", c.link.client.name, c.link.node.name, a.Key)
				}
			}
		}
	}
}

// maxBatches is the number of batches that a Locker may have in flight on one connection.
const maxBatches = 32

// checkDepth checks that there is room for one more batch in flight.
func (c *conn) checkDepth() {
	w, depth := c.link.client.world, len(c.inFlight)+1
	if depth == maxBatches {
		w.count("full pipeline")
	} else if depth > maxBatches {
		w.violates("%s has %d batches in flight to %s", c.link.client.name, depth, c.link.node.name)
	}
}

// drain passes buffered requests to the node.
func (c *conn) drain() {
	for c.open && c.server.stopped == 0 && len(c.unread) > 0 {
		r := c.unread[0]
		c.unread = c.unread[1:]
		c.server.handle(r)
	}
}

// answer sends the node's reply to r. The client reads replies in request
// order, even if they arrive out of order.
func (c *conn) answer(r *request) {
	c.link.toClient(c, func() {
		r.answered = true
		if len(c.inFlight) > 0 && c.inFlight[0] == r { // r is the oldest call and has not been abandoned
			c.finish()
		}
	})
}

// reset sends a connection reset to the client. Any replies that it overtakes
// are lost.
func (c *conn) reset() { c.link.toClient(c, func() { c.fail(errReset) }) }
