package sim

import (
	"slices"

	"github.com/quorumlock/quorumlock/redlock"
	backend "github.com/quorumlock/quorumlock/redlock/node"
)

// An incident is an event on a node that can justify a quarantine.
type incident string

const (
	restarted incident = "restart"
	flushed   incident = "flush"
	promoted  incident = "promote"
	resynced  incident = "resync"
	leapt     incident = "leap"
	// rewritten means that the fault "unused" replaced the marker or that, after another
	// incident, the client with Plan.FirstMaxTTL replaced a valid one.
	rewritten incident = "rewrite"
)

// checkQuarantine checks that the cause of a quarantine that c reports has
// occurred on that node, and that c has not reported it before (I11). Delays,
// partitions and faults of clients are never such a cause.
func (j *judge) checkQuarantine(c *client, e redlock.QuarantineEvent) {
	w := j.world
	l := c.links[slices.IndexFunc(c.links, func(l *link) bool { return l.node.name == e.Node })]
	if !l.node.keepsMarker() {
		w.violates("%s quarantined %s without reason: the node needs no marker, and it reported %s (%s)", c.name, e.Node, e.Cause, e.Why)
		return
	}
	o := &l.observer
	o.finishHandshake()
	w.count("quarantine " + string(e.Cause))
	w.narrate("%s quarantines %s: %s", c.name, e.Node, e.Cause)
	since := l.node.incidents[max(o.explained, o.first.incidents):]
	if w.plan.misleadsClocks(l) {
		since = append(slices.Clone(since), leapt)
	}
	if !explains(since, e.Cause) && (o.reports > 0 || !l.explainsFirstContact(e.Cause)) {
		w.violates("%s quarantined %s without reason: it reported %s (%s), and the node's new incidents are %v", c.name, e.Node, e.Cause, e.Why, since)
	}
	o.reports, o.explained = o.reports+1, o.start.incidents
}

// misleadsClocks reports whether a clock at either end of l leaves the drift allowance. The
// client may then see any number of forward steps.
func (p *Plan) misleadsClocks(l *link) bool {
	return slices.ContainsFunc(p.Faults, func(f Fault) bool {
		return f.Kind == "race" && f.Node == l.node.id || f.Kind == "raced" && f.Client == l.client.place
	})
}

// explains reports whether a client that knew a node before the incidents may
// report cause.
func explains(incidents []incident, cause redlock.QuarantineCause) bool {
	had := func(i incident) bool { return slices.Contains(incidents, i) }
	switch cause {
	case backend.CauseRestart:
		return had(restarted)
	case backend.CauseFailover:
		// A new process that has a replication ID or a long uptime looks like a promoted replica.
		return had(promoted) || had(restarted) && (had(resynced) || had(leapt))
	case backend.CauseDataLoss:
		return had(flushed) || had(resynced) || had(rewritten)
	case backend.CauseClockJump:
		return had(leapt)
	}
	return false
}

// explainsFirstContact reports whether the client's first handshake may report
// cause. Without an earlier reading, the client cannot tell which of two clocks is
// wrong, why a marker is young, or a former replica from a promoted one.
func (l *link) explainsFirstContact(cause redlock.QuarantineCause) bool {
	p, first := &l.node.world.plan, &l.observer.first
	had := func(i incident) bool { return slices.Contains(l.node.incidents[:first.incidents], i) }
	young := first.wall-first.marker.written <= p.quarantine()
	switch cause {
	case backend.CauseClockJump:
		return first.ahead > firstTolerance
	case backend.CauseRestart:
		return young && had(restarted)
	case backend.CauseFailover:
		return young && (had(promoted) || had(resynced))
	case backend.CauseNewMarker:
		return young && (p.Unmarked || had(restarted) || had(flushed) || had(promoted) || had(resynced))
	}
	return false
}
