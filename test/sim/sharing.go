package sim

import (
	"github.com/quorumlock/quorumlock/quorum"
	backend "github.com/quorumlock/quorumlock/redlock/node"
)

// This file has the judge's checks for readers and semaphores.

// checkSemaphore checks that the semaphore of the new lease h, if any, has no more
// holders than slots (I13).
func (j *judge) checkSemaphore(h *hold) {
	if h.slots == 0 || h.excused {
		return
	}
	w, holders := j.world, 1
	for _, o := range j.holds {
		if o.semaphore == h.semaphore && o.open(w.now) && !o.excused {
			holders++
		}
	}
	if holders > h.slots {
		w.violates("too many holders of semaphore %s: %s is holder %d of %d", h.semaphore, h.client.name, holders, h.slots)
	} else if holders == h.slots && holders > 1 {
		w.count("semaphore full")
	}
}

// checkReader checks, before a node executes op, that the shared lease to which op
// belongs is still on a quorum (I2). Afterward, op may have hidden a gap.
func (j *judge) checkReader(op *backend.Op) {
	if h := j.byToken[op.Token]; h != nil && h.shared && op.Restore {
		j.checkStillHeld(h)
	}
}

// countGrant counts the situations that the new lease h shows a run to have reached.
func (j *judge) countGrant(r *record, h *hold) {
	w := j.world
	switch {
	case h.slots > 0:
		w.count("slot")
	case h.shared:
		w.count("reader")
	case w.plan.Fair && !w.plan.isFair(h.client.place):
		w.count("writer without Fair")
	}
	for _, o := range r.holds {
		if h.shared && o.shared && o.open(w.now) {
			if o.client == h.client {
				w.count("readers overlap in a process")
			} else {
				w.count("readers overlap")
			}
		}
	}
}

// countOp is like countGrant for an operation that n has executed.
func (j *judge) countOp(n *node, op *backend.Op) {
	w, granted := j.world, op.Reply.Vote == quorum.Granted
	switch {
	case op.Kind == backend.OpRelease && op.Waiter != nil:
		w.count("waiter leaves")
	case op.Kind != backend.OpAcquire:
	case op.Shared && op.Restore && granted:
		w.count("reader restored")
	case op.Shared && granted && n.inQuarantine():
		w.count("reader granted in quarantine")
	case op.Shared && op.Reply.Ahead > 0:
		w.count("reader behind a writer")
	case op.Reply.Ahead > 0:
		w.count("writer behind a waiter")
	}
}

// countSurvivor counts a shared lease that is still valid although every node has
// lost its data since the lease began.
func (j *judge) countSurvivor(h *hold) {
	w := j.world
	if !h.shared || !h.open(w.now) || h.lost != 0 || len(w.nodes) < 3 {
		return
	}
	for _, n := range w.nodes {
		if !n.forgot || n.lost < h.from || n.lost > w.now-w.plan.MaxTTL {
			return
		}
	}
	w.count("reader outlives rolling restart")
}
