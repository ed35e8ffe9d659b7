package run

import "time"

// outageGrace is how long a run with -n waits for a grant, beyond the TTL of any blocking lock.
const outageGrace = 20 * time.Second

// An outageWatch stops a run with -n after too long an outage, or time without a grant. Each
// remaining cycle could otherwise take a whole TTL to fail.
type outageWatch struct {
	limit      time.Duration // how long the run may go without a grant before it is stopped
	quarantine time.Duration // extra wait for a grant before the run is stopped, if a node is quarantined

	outage      time.Duration // time since the last grant
	quarantined bool          // whether a node was quarantined since the last grant, so the run waits longer
}

// newOutageWatch returns the watch that stops a run with -n if grants cease. Without -n, it returns nil.
func (s settings) newOutageWatch() *outageWatch {
	if s.cycles == 0 {
		return nil
	}
	return &outageWatch{limit: s.ttl + outageGrace, quarantine: s.quarantineFor(s.maxTTL())}
}

// observe adds length to the time without a grant, or resets that time if there were grants. If a node is
// quarantined, the run may wait one quarantine longer, but only once per outage, so that restarts cannot prolong it.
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
