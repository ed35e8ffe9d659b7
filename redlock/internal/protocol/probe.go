package protocol

import (
	"errors"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// A client reads a node's marker when it connects, and probes
// the marker's TTL after every batch that can grant. Commands on a connection run
// in order. An operation that runs after a loss of keys is therefore followed by a
// probe that misses the old marker, and its grant does not count.
//
// A failed probe only ends the connection. The next connection reads the whole marker, finds the
// cause and starts the quarantine. A client never records a clock jump in the marker, so one with a
// bad clock cannot stop others.

const (
	// clockTolerance is the largest step of a node's clock that is ignored.
	clockTolerance = 100 * time.Millisecond
	// firstClockTolerance is how far a node's clock may be ahead of the client's on
	// first contact, when there is no earlier reading to compare with. canCountAge
	// applies it too, in both directions.
	firstClockTolerance = time.Second
	// uptimeTolerance covers the resolution of two uptimes.
	uptimeTolerance = 2 * time.Second
)

var (
	errMarkerMissing = errors.New("marker key is missing, so the node may have lost locks")
	errMarkerChanged = errors.New("marker key was replaced, or the node's clock jumped")
)

// A markerWatch is a client's record of one node's marker, across connections. Ages are
// by the node's clock. The client's times are relative to Voters.born, and include
// suspends.
type markerWatch struct {
	id    int64         // ID of the last accepted marker; zero before the first
	runID string        // run_id of the server that had the marker
	age   time.Duration // greatest age of the marker that the current connection has reported

	// base serves to detect jumps of the node's clock: without one, the marker's age at the client's
	// time t is at most base + maxNodeElapsed(t). It is the smallest value of
	// age - maxNodeElapsed(sent) among the readings.
	base     time.Duration
	lastSent time.Duration // when the client sent the latest recorded reading of the marker's age

	failed    error // error of a failed probe, which the next connection interprets; nil if none
	failedTTL int64 // marker TTL in milliseconds that a failed probe read; for the next connection
	jumped    bool  // a failed probe found the age too high, as after a clock jump; for the next connection

	// confirmedAt is when the latest reply that showed the watched marker was received. A failed
	// probe may have read another marker, which makes base and lastSent meaningless. It does not
	// change confirmedAt, confirmedBase or written.
	confirmedAt   time.Duration
	confirmedBase time.Duration // base, the bound that reveals clock jumps, when the marker was last seen
	written       time.Time     // node's clock when the marker's age was zero
}

// confirm records that the reply received at the given time showed the watched marker.
func (w *markerWatch) confirm(received time.Duration) {
	w.confirmedAt = max(w.confirmedAt, received)
	w.confirmedBase = w.base
}

// confirmedByNodeClock returns the time on the node's clock when the marker was last seen.
func (w *markerWatch) confirmedByNodeClock() time.Time { return w.written.Add(w.age) }

// A Probe records the start of one reading of a marker, so that the result can be checked later.
type Probe struct {
	sent time.Duration // the client's time just before it sent the reading
	age  time.Duration // greatest age of the marker that the node had reported before the reading
}

// BeginProbe returns the Probe for a reading of node i's marker that is about to be sent.
func (v *Voters) BeginProbe(i int, now clock.Instant) Probe {
	v.mu.Lock()
	defer v.mu.Unlock()
	return Probe{sent: now.Steady(v.born), age: v.nodes[i].marker.age}
}

// maxNodeElapsed returns the most that a node's clock may advance while the client's advances by d.
func (r Rules) maxNodeElapsed(d time.Duration) time.Duration { return d + r.Drift.Over(d) }

// record adds a reading of the marker's age, and reports whether the node's clock
// has jumped ahead since an earlier one. The node read its clock between sent and
// received, so a delay can only hide a jump and never suggest one.
func (w *markerWatch) record(r Rules, age, sent, received time.Duration) (jumped bool) {
	received = max(received, w.lastSent) // overlapping batches may be recorded out of order
	jumped = age > w.base+r.maxNodeElapsed(received)+clockTolerance
	w.base = min(w.base, age-r.maxNodeElapsed(sent))
	w.lastSent = max(w.lastSent, sent)
	return jumped
}

// CheckProbe returns nil if ttl, the result of probe, shows that node i still has
// the marker that [Voters.AcceptMarker] last accepted. Otherwise the grants of
// the batch must not count, and the connection must end.
func (v *Voters) CheckProbe(i int, probe Probe, ttl int64, now clock.Instant) error {
	v.mu.Lock()
	defer v.mu.Unlock()
	w := &v.nodes[i].marker
	if w.failed != nil {
		return w.failed
	}
	age := markerAge(w.id, ttl)
	switch {
	case ttl < 0:
		w.failed = errMarkerMissing
	case age < probe.age-clockTolerance:
		w.failed = errMarkerChanged
		// Record the reading anyway. If the clock was set back, it may be corrected before the next
		// reading, and only the lower base then reveals that jump ahead.
		w.record(v.rules, age, probe.sent, now.Steady(v.born))
	case w.record(v.rules, age, probe.sent, now.Steady(v.born)):
		w.failed, w.jumped = errMarkerChanged, true
	default:
		w.age = max(w.age, age)
		w.confirm(now.Steady(v.born))
		return nil
	}
	w.failedTTL = ttl
	return w.failed
}

// NeedsProbe reports whether a batch must be followed by a probe: if it is a
// health check, or has an operation whose grant gives or prolongs a lease.
func NeedsProbe(batch []*node.Op) bool {
	for _, op := range batch {
		if givesLease(op.Kind) {
			return true
		}
	}
	return len(batch) == 0
}

// Revoke turns the grants of a batch whose probe failed or got no reply into
// unknown votes with the reason err.
//
// A revoked acquire may be sent again, so Revoke also makes a later release of its lock token in the
// batch unknown. If that release counted, the resent acquire would leave a key that nobody deletes.
func Revoke(batch []*node.Op, err error) {
	revoked := map[node.Token]bool{}
	for _, op := range batch {
		if op.Reply.Vote == quorum.Granted && givesLease(op.Kind) {
			op.Reply = node.Reply{Vote: quorum.Unknown, Err: err}
			revoked[op.Token] = revoked[op.Token] || op.Kind == node.OpAcquire
		} else if op.Kind == node.OpRelease && revoked[op.Token] {
			op.Reply = node.Reply{Vote: quorum.Unknown, Err: err}
		}
	}
}

// MarkerID returns the ID of the last marker accepted for node i, or zero.
func (v *Voters) MarkerID(i int) int64 {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.nodes[i].marker.id
}
