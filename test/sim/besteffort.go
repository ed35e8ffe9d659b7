package sim

import (
	"context"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
	backend "github.com/quorumlock/quorumlock/redlock/node"
)

// This file has the judge's checks for Config.BestEffort.

// An extendReply is the state of the last extension of a lease that was sent to a node.
type extendReply struct {
	request  *request
	received time.Duration // zero until the client has the reply
	denied   bool
}

// observeExtends records that the client is sending r.
func (j *judge) observeExtends(r *request) {
	for i := range r.ops {
		if op := &r.ops[i]; op.Kind == backend.OpExtend {
			j.extends[grant{r.conn.link.node, op.Token}] = extendReply{request: r}
		}
	}
}

// observeExtendReplies records that the client has received the reply to r.
func (j *judge) observeExtendReplies(r *request) {
	for i := range r.ops {
		op := &r.ops[i]
		if key := (grant{r.conn.link.node, op.Token}); op.Kind == backend.OpExtend && j.extends[key].request == r {
			j.extends[key] = extendReply{r, j.world.now, op.Reply.Vote == quorum.Denied}
		}
	}
}

// checkLossNoticed runs when an extension of h has returned. If its replies show that no
// majority has the key, the lease must end at once (I2). That is so at the latest when
// all nodes have replied.
func (j *judge) checkLossNoticed(h *hold) {
	w, denials, decisive := j.world, 0, false
	var sent time.Duration
	for _, n := range w.nodes {
		if e := j.extends[grant{n, h.token}]; e.request != nil {
			sent = max(sent, e.request.sent)
		}
	}
	for _, n := range w.nodes {
		// Requests that were sent earlier may belong to another extension.
		if e := j.extends[grant{n, h.token}]; e.received != 0 && e.request.sent == sent {
			decisive = decisive || e.received == w.now
			if e.denied {
				denials++
			}
		}
	}
	if !decisive || len(w.nodes)-denials >= majority(len(w.nodes)) {
		return
	}
	w.after(1, h.client.rank(rankJudge), true, func() {
		switch {
		case h.released != 0 || h.crashed || h.handedOver || h.client.closing:
		case h.lost == 0:
			w.violates("%s kept %s after an extension, but the token is on only %d of %d nodes", h.client.name, h.name, len(w.nodes)-denials, len(w.nodes))
		case h.overlapped:
			w.count("overlap ended by extension")
		}
	})
}

// checkOverlaps checks that the new lease h conflicts with a valid lease only if a node
// has lost one of their keys or has failed over (I1).
func (j *judge) checkOverlaps(r *record, h *hold) {
	w := j.world
	for _, o := range r.holds {
		if h.shared && o.shared || !o.open(w.now) {
			continue
		}
		explained := false
		for _, n := range w.nodes {
			_, lostOld := n.ghosts[o.token]
			_, lostNew := n.ghosts[h.token]
			explained = explained || lostOld || lostNew || len(n.former) > 0
		}
		if !explained {
			w.violates("two holders of %s: %s acquired it, and no node has lost %s's key", h.name, h.client.name, o.client.name)
			continue
		}
		o.overlapped = true
		w.count("two holders")
		w.narrate("%s is a second holder of %s", h.client.name, h.name)
	}
}

// checkSecondHolder runs on healthy nodes. It flushes a majority under a renewed lease.
// The key must be available at once. The first lease must end at its next renewal or, if
// its client is cut off, when it expires.
func (w *world) checkSecondHolder(d *dice) {
	workers := w.liveWorkers(1)
	if len(workers) < 2 {
		return
	}
	w.awaitRecovery()
	p, first, second := &w.plan, workers[0], workers[1]
	cl := claim{key: "flushed", shared: p.isFair(first.place) && d.chance(0.3)}
	var earlier, later *hold
	w.call(func() { earlier = first.mustAcquire(cl) })
	if earlier == nil {
		return
	}
	w.pass(w.arrivalGap()) // let all nodes get the key
	limit, reconnect := p.TTL/3+w.arrivalGap(), func() {}
	w.locked(func() {
		for _, n := range w.nodes[:majority(len(w.nodes))] {
			n.flush()
		}
		if d.chance(0.3) {
			limit, reconnect = p.TTL, cut(1, 1)(w, Fault{Node: -1, Client: first.place})
			w.count("earlier holder cut off")
		}
	})
	flushed := w.now
	w.call(func() {
		lease, err := second.locker.TryAcquire(context.Background(), cl.key)
		if err != nil {
			second.violates("acquire of a flushed key failed on healthy nodes: %v", err)
			return
		}
		later = second.registerLease(lease, cl.key, flushed, p.nodeTimeout(p.TTL))
	})
	w.pass(max(0, flushed+limit-w.now))
	if !earlier.hasEnded() {
		w.violates("%s kept %s for %v, but the token is on only %d of %d nodes", first.name, cl.key, limit, len(w.nodes)-majority(len(w.nodes)), len(w.nodes))
	}
	w.locked(reconnect)
	w.call(func() {
		first.release(earlier)
		if later != nil {
			second.release(later)
		}
	})
	w.pass(p.limit() + 2*dialTimeout) // let the client reconnect and clean up
	w.count("second holder checked")
}
