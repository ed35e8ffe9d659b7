package sim

import (
	"context"
	"fmt"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/nodetest"
	"github.com/quorumlock/quorumlock/internal/stored"
	backend "github.com/quorumlock/quorumlock/redlock/node"
)

// markerKey is the name of the key that clients keep on each node.
const markerKey = prefix + stored.Marker

// A markerRequest is the part of a request that concerns the marker: the probe
// that ends a batch, or a swap.
type markerRequest struct {
	key   string // empty if the request does not read the marker
	old   string
	next  backend.Marker
	found backend.Marker
}

// SwapMarker implements node.MarkerConn.
func (c *conn) SwapMarker(_ context.Context, key, old string, next backend.Marker) (backend.Marker, error) {
	return c.callForMarker(&request{conn: c, kind: asksMarker, marker: markerRequest{key: key, old: old, next: next}})
}

// SendAndProbe implements node.MarkerConn.
func (c *conn) SendAndProbe(_ context.Context, batch []*backend.Op, key string) (int64, error) {
	r := c.newBatch(batch)
	r.marker.key = key
	found, err := c.callForMarker(r)
	return found.TTL, err
}

// callForMarker sends r and returns the marker in the reply.
func (c *conn) callForMarker(r *request) (backend.Marker, error) {
	if err := c.call(r); err != nil {
		return backend.Marker{}, err
	}
	return r.marker.found, r.err
}

// keepsMarker reports whether clients must keep a marker on n. They must not on other nodes.
func (n *node) keepsMarker() bool { return !n.world.plan.bestEffort && !n.unidentified() }

// writeFirstMarker gives n the marker that the plan starts with, if any.
func (n *node) writeFirstMarker() {
	p := &n.world.plan
	wait, age := p.quarantine(), 999*time.Hour
	d := n.world.dice.on(forMarker, uint64(n.id))
	if p.Unmarked || !n.keepsMarker() {
		return
	}
	if p.Initialized {
		wait, age = 0, 0
		n.booted = n.wall() - d.between(0, time.Second)
		n.incidents = append(n.incidents, restarted)
	}
	n.writeMarker(&d, wait, age)
}

// markUnused gives n a new marker without a quarantine, as redlock.InitUnused does.
func markUnused(n *node, _ Fault) func() {
	d := n.world.dice.on(forMarker, uint64(n.id), uint64(n.world.now))
	n.writeMarker(&d, 0, 0)
	n.incidents = append(n.incidents, rewritten)
	return func() {}
}

// writeMarker gives n a marker that no client has written.
func (n *node) writeMarker(d *dice, wait, age time.Duration) {
	id := 1<<42 + int64(d.below(1<<30))
	n.data.Keys[markerKey] = nodetest.Value{
		Text:  fmt.Sprintf("1 %d %s - %d %d", id, n.runID(), wait.Milliseconds(), n.world.plan.Nodes),
		Until: (n.wall() - age).Milliseconds() + id,
	}
	n.recordMarker(n.wall() - age)
}

// recordMarker records that n's marker was created when its clock read written.
func (n *node) recordMarker(written time.Duration) {
	n.world.markers++
	n.data.marker = markerOrigin{n.world.markers, written, n.world.now, n.run, n.replicationID}
}

// A markerOrigin identifies a marker independently of the ID that its writer chose.
type markerOrigin struct {
	serial        int           // unique in a run; zero if there is no marker
	written       time.Duration // reading of the node's clock
	at            time.Duration // simulated time
	run           int
	replicationID string
}

// hasValidMarker reports whether n has a marker that shows no loss of data.
func (n *node) hasValidMarker() bool {
	m, p := n.data.marker, &n.world.plan
	return m.serial != 0 && (m.run == n.run || p.Durable && !p.Sentinel) && (n.replicationID == "" || m.replicationID == n.replicationID)
}

// serveSwap executes a call of SwapMarker.
func (n *node) serveSwap(r *request) {
	w, m := n.world, &r.marker
	if d := w.dice.on(forMarker, uint64(n.id), uint64(w.now)); n.flushes > 0 && d.chance(0.3) {
		n.flushInRequest("flush in handshake")
	}
	before, refuse := n.data.Marker(m.key, n.time()), n.refusal()
	writes := m.next.Value != "" && before.Value == m.old
	if refusesReads(refuse) || refuse != nil && writes {
		r.err = refuse
		return
	}
	m.found = n.data.SwapMarker(m.key, m.old, m.next, n.time())
	if writes && m.next.TTL != 0 {
		if l := r.conn.link; n.hasValidMarker() && w.plan.maxTTL(l.client.place) > w.plan.MaxTTL && len(n.incidents) > 0 {
			w.count("marker rewritten")
			l.node.incidents = append(l.node.incidents, rewritten) // n may be a former master
		}
		n.recordMarker(n.wall())
	}
	r.reading.take(n)
	w.trace.add(trMarker, uint64(w.now), uint64(n.id), uint64(r.conn.link.client.id), uint64(n.data.marker.serial))
	w.logf("%s: %s reads marker %d, %q", n.name, r.conn.link.client.name, n.data.marker.serial, m.found.Value)
}

// serveProbe executes the probe, if any, that ends the batch r.
func (n *node) serveProbe(r *request) {
	if refuse := n.refusal(); !refusesReads(refuse) {
		r.marker.found = n.data.Marker(r.marker.key, n.time())
		r.reading.take(n)
	} else if r.marker.key != "" {
		r.err = refuse
	}
}

// breakProbedBatch breaks the connection of r, of whose commands the node has
// executed the given number, counting the probe. The client may still receive
// the replies to the first few of them.
func (n *node) breakProbedBatch(r *request, executed int, d *dice) {
	w, c := n.world, r.conn
	replies := pick(d, executed, min(executed, len(r.ops)), d.below(executed+1))
	n.hangUp(c)
	if replies > len(r.ops) {
		w.count("break after probe")
		c.answer(r)
		c.reset()
		return
	}
	if replies == len(r.ops) {
		w.count("break before probe")
	}
	r.unanswered, r.last = len(r.ops)-replies, true
	c.answer(r)
}
