package protocol

import (
	"fmt"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// A markerReading is what a new connection has found on a node. The client's times are
// relative to Voters.born.
type markerReading struct {
	peer             node.Peer     // the server that the connection has reached
	marker           marker        // the marker that the server has
	age              time.Duration // of the marker, by the node's clock; negative if that was set back
	quarantineLength time.Duration // a full quarantine: the longer of this client's and that in the marker

	// sent and received are when the client requested the marker and got the reply. They include
	// suspends, so they can be compared with the node's clock.
	sent, received time.Duration
	// at is when the client got the reply, not counting suspends. Quarantines are timed that way.
	at time.Duration
	// clockLead is how far the node's wall clock (peer.Time) is ahead of the client's.
	clockLead time.Duration
}

// writtenAt returns the time on the node's clock at which the marker was written.
// peer.Time precedes the reading of the age, so the result can be early by the duration of
// the handshake. If the node does not report its clock, the result is the zero Time, which
// fails the checks of canCountAge as a clock that is centuries behind would.
func (r markerReading) writtenAt() time.Time {
	if r.peer.Time.IsZero() {
		return time.Time{}
	}
	return r.peer.Time.Add(-r.age)
}

// AcceptMarker records the marker that a new connection has found on node i, whose server
// is p, and quarantines the node if it may have lost keys. It never shortens a quarantine.
//
// [Voters.PlanMarker] must have accepted found, which was read between probe and now. replaced is
// the marker that the connection read before it wrote any, and only selects the cause to report.
func (v *Voters) AcceptMarker(i int, p node.Peer, replaced, found node.Marker, probe Probe, now clock.Instant) {
	m, _ := parseMarker(found.Value)
	r := markerReading{
		peer:             p,
		marker:           m,
		age:              markerAge(m.id, found.TTL),
		quarantineLength: max(v.quarantineLength, m.quarantineLength),
		sent:             probe.sent,
		at:               now.Lower(v.born),
		received:         now.Steady(v.born),
		clockLead:        p.Time.Sub(now.Wall()),
	}

	v.mu.Lock()
	defer v.mu.Unlock()
	n := &v.nodes[i]
	n.otherMaxTTL = v.rules.OtherMaxTTL(found)
	switch n.marker.id {
	case 0:
		v.acceptFirstMarker(n, r, replaced)
	case m.id:
		v.acceptSameMarker(n, r)
	default:
		v.acceptChangedMarker(n, r)
	}
	n.marker.confirm(r.received)
}

// newWatch returns a new record of the marker in r, with which later probes are compared.
func (v *Voters) newWatch(r markerReading) markerWatch {
	return markerWatch{
		id:       r.marker.id,
		runID:    r.peer.RunID,
		age:      r.age,
		base:     r.age - v.rules.maxNodeElapsed(r.sent),
		lastSent: r.sent,
		written:  r.writtenAt(),
	}
}

// acceptFirstMarker handles the client's first contact with n. The quarantine runs from
// the writing of the marker, so it may be over already. If the node's clock is ahead, it
// runs from now instead. v.mu must be held.
func (v *Voters) acceptFirstMarker(n *member, r markerReading, replaced node.Marker) {
	n.marker = v.newWatch(r)
	p := r.peer
	if !p.Time.IsZero() && r.clockLead > firstClockTolerance {
		// The node's clock may have jumped just now, which expires locks and ages the marker.
		what := fmt.Sprintf("was %v ahead of this machine's clock", r.clockLead.Round(100*time.Millisecond))
		n.quarantine(r.at+r.quarantineLength, r.at, node.CauseClockJump, what)
		return
	}
	if r.marker.quarantineLength == 0 {
		return // the writer knew that no locks were lost
	}

	written := r.at - max(0, r.age)
	until := written + r.quarantineLength

	// The rest only chooses the cause to report.
	startedRecently := knowsUptime(p) && p.Uptime >= 0 && p.Uptime < r.quarantineLength
	wasReplica := p.ReplicationID != ""
	replacedID := MarkerID(replaced)
	hadOtherMarker := replacedID != 0 && replacedID != r.marker.id
	switch {
	case startedRecently && !wasReplica:
		n.quarantine(until, r.at-p.Uptime, node.CauseRestart, "restarted")
	case hadOtherMarker && wasReplica:
		n.quarantine(until, written, node.CauseFailover, "failed over")
	default:
		n.quarantine(until, written, node.CauseNewMarker, "got a new marker key")
	}
}

// acceptSameMarker handles a node that has the marker that the client already knows. It
// starts a full quarantine if the marker was missing in between, or has aged too fast.
// v.mu must be held.
func (v *Voters) acceptSameMarker(n *member, r markerReading) {
	w := &n.marker
	if w.failed == errMarkerMissing {
		// The marker has come back, but the locks may not have.
		n.quarantine(r.at+r.quarantineLength, r.at, node.CauseDataLoss, "lost its data")
		*w = v.newWatch(r)
		return
	}
	jumped := w.jumped
	if !jumped {
		jumped = w.record(v.rules, r.age, r.sent, r.received)
	}
	if jumped {
		n.quarantine(r.at+r.quarantineLength, r.at, node.CauseClockJump, "had its clock jump ahead")
		*w = v.newWatch(r)
		return
	}
	// Keep w.base, so that small steps of the clock add up across connections.
	w.runID = r.peer.RunID
	w.age = r.age
	w.written = r.writtenAt()
	w.failed = nil
}

// acceptChangedMarker handles a node whose marker was replaced since the client last saw
// it. The quarantine runs from the writing of the new marker if canCountAge allows that,
// and otherwise from now. v.mu must be held.
func (v *Voters) acceptChangedMarker(n *member, r markerReading) {
	var elapsed time.Duration // how much of the quarantine has passed
	if v.canCountAge(&n.marker, r) {
		elapsed = max(0, r.age)
	}
	suspended := r.received - r.at
	until := v.rules.quarantineEnd(r.at, r.quarantineLength-elapsed, suspended)
	cause, what, ago := n.marker.explainChange(r, elapsed)
	wasBarred := n.unreported && n.cause == node.CauseNewVoter
	if wasBarred && cause == node.CauseDataLoss { // clients end the marker of a node that evicts
		cause, what = n.cause, n.what
	}
	n.quarantine(until, r.at-ago, cause, what)
	n.marker = v.newWatch(r)
}

// canCountAge reports whether the age of the new marker in r may be subtracted from the quarantine,
// as it is on first contact. old is the record of the previous marker. Subtracting spares a client
// the wait for a fault that ended while it was frozen or cut off.
//
// The age counts only if the new marker was written after the old one was last seen, and nothing
// suggests a later fault or a wrong clock. False is always safe. See PROOFS.md in package
// fencemodel.
func (v *Voters) canCountAge(old *markerWatch, r markerReading) bool {
	// The writer's quarantine must be long enough for this client's leases. PlanMarker replaces a
	// marker whose quarantine is shorter.
	if r.marker.quarantineLength < v.quarantineLength {
		return false
	}

	// A failed probe that did not read the new marker may have found a newer fault.
	probedAge := markerAge(r.marker.id, old.failedTTL)
	probedNewMarker := 0 <= probedAge && probedAge <= r.age
	if old.failed != nil && !probedNewMarker {
		return false
	}

	// The marker may predate the last reading, like that of an old master that has returned.
	// Check both clocks: setting the node's clock back makes an old marker look young.
	newerByClientClock := v.rules.maxNodeElapsed(r.age) < r.sent-old.confirmedAt
	newerByNodeClock := r.writtenAt().After(old.confirmedByNodeClock())
	if !newerByClientClock || !newerByNodeClock {
		return false
	}

	// Compute the age that the old marker would have now. If it is too high, the node's clock has
	// jumped, which may have aged the new marker too.
	oldAge := r.peer.Time.Sub(old.written)
	maxOldAge := old.confirmedBase + v.rules.maxNodeElapsed(r.received) + clockTolerance
	if oldAge > maxOldAge {
		return false
	}

	// If the wall clocks disagree, one is wrong or unknown, or peer.Time is too old to rule
	// out a jump.
	return r.clockLead.Abs() <= firstClockTolerance
}

// quarantineEnd returns the end of a quarantine that has the given time left at the time at. left is
// negative if the quarantine is over. An end in the past is moved later to allow for suspended, the
// total time for which the client's machine has been suspended.
func (r Rules) quarantineEnd(at, left, suspended time.Duration) time.Duration {
	end := at + left
	// Move an end in the past later by the time suspended, at most MaxTTL, but not beyond at. It is
	// compared with the start times of rounds, which omit suspends, so a round may have begun
	// earlier than it seems. A round that began over MaxTTL earlier has no validity left.
	delayed := min(at, end+min(suspended, r.MaxTTL))
	return max(end, delayed)
}

// explainChange returns why the server of r no longer has the marker of w, and how long ago
// that happened. elapsed is the part of the quarantine that has passed since the marker was
// replaced.
func (w *markerWatch) explainChange(r markerReading, elapsed time.Duration) (cause node.QuarantineCause, what string, ago time.Duration) {
	p := r.peer
	unseen := r.received - w.lastSent // time without a reading
	if !p.Time.IsZero() && !w.written.IsZero() {
		unseen = max(unseen, p.Time.Sub(w.confirmedByNodeClock())) // the client's clocks may have stopped
	}
	startedUnseen := knowsUptime(p) && p.Uptime-uptimeTolerance <= unseen
	switch {
	case w.runID == p.RunID:
		cause, what = node.CauseDataLoss, "lost its data"
	case startedUnseen && p.ReplicationID == "":
		return node.CauseRestart, "restarted", max(elapsed, min(p.Uptime, unseen))
	default:
		cause, what = node.CauseFailover, "failed over"
	}
	if unseen-elapsed > r.quarantineLength { // ago only dates the discovery; the fault may be much older
		what += ", which was noticed"
	}
	return cause, what, elapsed
}
