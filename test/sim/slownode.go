package sim

import (
	"time"

	backend "github.com/quorumlock/quorumlock/redlock/node"
)

// nearby is the round trip below which a Locker overlaps batches only if one is late.
const nearby = 500 * time.Microsecond

// delayLinks adds f.Size to the round trips of f's links.
func delayLinks(w *world, f Fault) func() {
	links := w.links(f)
	add := func(d time.Duration) {
		for _, l := range links {
			l.delayed += d
		}
	}
	add(f.Size)
	return func() { add(-f.Size) }
}

// onlyDelays reports whether p sets a timeout, and one delay is all that can hold up a batch.
func (p *Plan) onlyDelays() bool {
	calm := p.Weather == Weather{Delay: p.Weather.Delay}
	return calm && p.Timeout > 0 && len(p.Faults) == 1 && p.Faults[0].Kind == "delay"
}

// checkFlow counts r, a batch that is about to be sent, if it is an extra batch. If the plan
// only delays, it checks that the client has dropped the acquires of released leases in time.
func (c *conn) checkFlow(r *request) {
	client := c.link.client
	w := client.world
	if len(c.inFlight) > 0 && c.peer.RoundTrip < nearby {
		w.count("batch follows")
	}
	if !w.plan.onlyDelays() {
		return
	}
	// A client drops calls after it builds a batch, which may be a round trip later.
	limit := w.plan.Timeout*5/4 + 2*w.plan.Faults[0].Size
	for _, op := range r.ops {
		releasedAt, released := client.released[op.Token]
		if op.Kind == backend.OpRelease && !released {
			client.released[op.Token] = w.now
		}
		if op.Kind != backend.OpAcquire || !released {
			continue
		}
		w.count("acquire after release")
		if late := w.now - releasedAt; late > limit {
			w.violates("%s sends %s an acquire %v after its release, want %v at most", client.name, c.link.node.name, late, limit)
		}
	}
}
