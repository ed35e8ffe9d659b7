package run

import "time"

// outageGrace is how long a run with -n waits for a grant, beyond the TTL of the locks that
// may block it.
const outageGrace = 20 * time.Second

// An outageWatch limits how long a run with -n continues without a grant. Each remaining
// cycle could otherwise take a whole TTL to fail.
type outageWatch struct {
	limit      time.Duration
	quarantine time.Duration // extends limit once per outage, so that restarts cannot prolong it forever

	outage      time.Duration // time since the last grant
	quarantined bool          // a node was quarantined during that time
}

// newOutageWatch returns the watch for a run with -n, and nil for any other.
func (s settings) newOutageWatch() *outageWatch {
	if s.cycles == 0 {
		return nil
	}
	return &outageWatch{limit: s.ttl + outageGrace, quarantine: s.quarantineFor(s.maxTTL())}
}

// observe records an interval of the timeline.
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

// expired reports whether the run should end.
func (w *outageWatch) expired() bool {
	if w.quarantined {
		return w.outage >= w.limit+w.quarantine
	}
	return w.outage >= w.limit
}
