package run

import "time"

// outageGrace is how long a run with -n waits for a grant, beyond the TTL of any blocking lock.
const outageGrace = 20 * time.Second

// An outageWatch limits how long a run with -n continues without a grant. Each remaining
// cycle could otherwise take a whole TTL to fail.
type outageWatch struct {
	limit      time.Duration // how long the run may go without a grant
	quarantine time.Duration // added to limit if a node is quarantined; once per outage, so restarts cannot prolong it

	outage      time.Duration // time since the last grant
	quarantined bool          // whether a node was quarantined since the last grant
}

// newOutageWatch returns the watch for a run with -n, and nil for any other.
func (s settings) newOutageWatch() *outageWatch {
	if s.cycles == 0 {
		return nil
	}
	return &outageWatch{limit: s.ttl + outageGrace, quarantine: s.quarantineFor(s.maxTTL())}
}

// observe adds an interval of the timeline to the outage, or ends the outage if it had grants.
func (w *outageWatch) observe(length time.Duration, grants int64, quarantined bool) {
	if w.expired() {
		return // the load has already been stopped
	}
	if grants > 0 {
		w.outage, w.quarantined = 0, false
		return
	}
	w.outage += length
	w.quarantined = w.quarantined || quarantined
}

// expired reports whether the outage has lasted so long that the run should end.
func (w *outageWatch) expired() bool {
	if w.quarantined {
		return w.outage >= w.limit+w.quarantine
	}
	return w.outage >= w.limit
}
