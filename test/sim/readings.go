package sim

import (
	"time"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock"
	backend "github.com/quorumlock/quorumlock/redlock/node"
)

// A forward step of a node's clock expires locks early, so the judge treats it
// as a loss of data. However, a client detects only steps that it can
// tell from drift and delay. This file works out, from the actual clocks and
// without the library, which steps each client must have detected. The grants
// that a client receives after any other step are excused.

const (
	driftRate = 0.01 // the default of Drift.Rate
	// stepTolerance is how much a node's clock may gain between two readings, in
	// addition to drift and the time that the requests took.
	stepTolerance = 100 * time.Millisecond
	// firstTolerance is how far a node's clock may be ahead on first contact.
	firstTolerance = time.Second
)

// A reading is a node's actual state when it answered a request that reads the
// marker, or that should have.
type reading struct {
	taken          bool
	at             time.Duration // simulated time
	sent, received time.Duration // on the client's clock, including suspended time
	wall           time.Duration // the node's clock, in whole milliseconds
	leapt          time.Duration // node.leapt
	marker         markerOrigin
	incidents      int // length of node.incidents

	conn  *conn         // set only in a handshake
	ahead time.Duration // in a handshake, Peer.Time minus the client's wall clock
}

// take fills in the node's side of r.
func (r *reading) take(n *node) {
	r.taken, r.at, r.wall, r.leapt = true, n.world.now, n.wall().Truncate(time.Millisecond), n.leapt
	r.marker, r.incidents = n.data.marker, len(n.incidents)
}

// gain returns the node's clock reading minus the most that it may have advanced
// by the time t on the client's clock.
func (r *reading) gain(t time.Duration) time.Duration {
	return r.wall - t - time.Duration(driftRate*float64(t))
}

// helloWall returns the time that the node reported at the start of the handshake r.
func (r *reading) helloWall() time.Duration {
	return time.Duration(r.conn.peer.Time.UnixNano()).Truncate(time.Millisecond)
}

// An observer holds what one client can know about one node.
type observer struct {
	pending reading       // last reading of a handshake that may still replace the marker
	first   reading       // result of the first complete handshake
	start   reading       // first, or the last handshake that had to start a quarantine
	base    time.Duration // smallest gain since start
	covered time.Duration // steps before this time have caused a quarantine
	alarmed bool          // the next handshake must start a quarantine
	stepped bool          // a reading of the marker of start showed a step
	last    time.Duration // simulated time of the latest reading of that marker
	changed time.Duration // simulated time of the last handshake that found another marker
	hidden  time.Duration // how far the clock was set back during the last handshake

	reports   int // calls of Trace.Quarantined
	explained int // number of the node's incidents that those calls account for
}

// compare sets o.alarmed if r shows a different marker or a step of the clock.
func (o *observer) compare(r *reading) {
	if r.marker.serial != o.start.marker.serial {
		o.alarmed = true
		return
	}
	if r.gain(r.received) > o.base+stepTolerance {
		o.alarmed, o.stepped = true, true
	}
	o.base, o.last = min(o.base, r.gain(r.sent)), max(o.last, r.at)
}

// mayCountAge reports whether the handshake r found a marker that was written after the
// last reading of the previous one, and nothing showed the client a step of the clock.
func (o *observer) mayCountAge(r *reading) bool {
	hello := reading{wall: r.helloWall()}
	return r.marker.serial != o.start.marker.serial && r.marker.at >= o.last &&
		!o.stepped && r.ahead.Abs() <= firstTolerance && hello.gain(r.received) <= o.base+o.hidden+stepTolerance
}

// finishHandshake accepts the pending reading, if any.
func (o *observer) finishHandshake() {
	r := o.pending
	o.pending = (reading{})
	if !r.taken {
		return
	}
	// The client relates the marker's age to the node's time by the two replies of a handshake.
	defer func() { o.hidden = max(0, r.helloWall()-r.wall) }()
	covered := r.at
	if o.first.taken {
		o.compare(&r)
		if !o.alarmed {
			return
		}
		if o.mayCountAge(&r) { // the quarantine may run from the writing of the marker
			covered, o.changed = max(o.covered, r.marker.at), r.at
		}
	} else {
		o.first, o.alarmed = r, r.ahead > firstTolerance
	}
	if o.alarmed {
		o.covered = covered
	}
	o.start, o.base, o.last, o.alarmed, o.stepped = r, r.gain(r.sent), r.at, false, false
}

// countShortened counts the new lease h if its client would have had no quorum yet, had
// it started each quarantine when it found the new marker.
func (j *judge) countShortened(h *hold) {
	w, waiting := j.world, 0
	for _, l := range h.client.links {
		if at := l.observer.changed; at != 0 && w.now < at+w.plan.quarantineFor(w.plan.MaxTTL)*98/100 {
			waiting++
		}
	}
	if len(w.nodes)-waiting < majority(len(w.nodes)) {
		w.count("lease after shortened quarantine")
	}
}

// observeRequest records that the client is sending r.
func (j *judge) observeRequest(r *request) {
	l := r.conn.link
	if r.kind == asksMarker && l.observer.pending.conn == r.conn {
		l.observer.pending = reading{} // the client is replacing that marker
	}
	l.observer.finishHandshake()
	r.reading.sent = l.client.clock.steady()
}

// observeReply records that the client has received the whole reply to r. It
// excuses the grants in r if they follow a step that the client may have missed.
func (j *judge) observeReply(r *request) {
	l, read := r.conn.link, &r.reading
	if !read.taken {
		return
	}
	o := &l.observer
	read.received = l.client.clock.steady()
	if r.kind == asksMarker {
		read.conn, read.ahead = r.conn, r.conn.peer.Time.Sub(l.client.clock.Now().Wall())
		o.pending = *read
		return
	}
	probed := len(r.ops) == 0 && !r.nudge
	for i := range r.ops {
		probed = probed || givesLease(&r.ops[i])
	}
	if !probed {
		return
	}
	// A step affects the keys that are set within MaxTTL, and a resent acquire can
	// find such a key for up to another MaxTTL.
	o.compare(read)
	if o.alarmed || read.leapt < o.covered || read.at > read.leapt+2*j.world.plan.MaxTTL {
		return
	}
	for i := range r.ops {
		if op := &r.ops[i]; givesLease(op) && op.Reply.Vote == quorum.Granted {
			j.excused[grant{l.node, op.Token}] = true
			// The step also ages the marker, and so shortens a first quarantine.
			j.unordered = j.unordered || l.node.forgot
		}
	}
}

// A grant identifies one node's votes for one token.
type grant struct {
	node  *node
	token redlock.Token
}

// givesLease reports whether a grant of op helps to give or prolong a lease.
func givesLease(op *backend.Op) bool {
	return op.Kind != backend.OpInspect && op.Kind != backend.OpRelease
}

// countExcused returns the number of nodes that count toward h's quorum only
// because their grants are excused.
func (j *judge) countExcused(h *hold) (excused int) {
	for _, n := range j.world.nodes {
		if !j.excused[grant{n, h.token}] {
			continue
		}
		if has, counts := n.has(prefix+h.name, h.token); has && !counts {
			excused++
		}
	}
	return excused
}

// excuse exempts h from mutual exclusion if it has no quorum without excused grants.
func (j *judge) excuse(h *hold) {
	if h.excused || j.countExcused(h) == 0 {
		return
	}
	if _, counts := j.on(h); counts < majority(len(j.world.nodes)) {
		h.excused, j.record(h.name).excused = true, true
		j.world.count("excused lease")
		j.world.narrate("%s's lease on %s follows an undetectable clock step", h.client.name, h.name)
	}
}
