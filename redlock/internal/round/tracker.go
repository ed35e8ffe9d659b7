package round

import (
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/fence"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/lane"
	"github.com/quorumlock/quorumlock/redlock/internal/split"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// A TokenTracker tracks which nodes may hold one lock token, from the round that set the
// token until it is released or undone. It is safe for concurrent use.
type TokenTracker struct {
	round  Round                        // the round that sets the token; stored here to save an allocation
	states []lane.TokenState            // whether each node may store the token; owned by that node's lane
	inline [inlineNodes]lane.TokenState // backs states, to save an allocation

	// These fields apply only to an acquire, whose awaitSplit reads them.
	nodeTimeout time.Duration      // the Locker's node timeout, which scales the wait after a split vote
	previous    split.Observations // Spec.Previous: the votes of the call's previous attempt
}

// newTracker returns the tracker of s.Op. The caller must initialize its round.
func (n *Nodes) newTracker(s *Spec) *TokenTracker {
	t := &TokenTracker{nodeTimeout: s.NodeTimeout, previous: s.Previous}
	t.states = perNode(n, &t.inline)
	if s.Op.Kind == node.OpSwap {
		for i := range t.states {
			t.states[i] = lane.Inherited(n.maxTTL)
		}
	}
	return t
}

// Adopt returns the tracker of acquire, an OpAcquire that another process has sent. It
// assumes that any node may hold the key for up to [Config.MaxTTL].
func (n *Nodes) Adopt(acquire node.Op) *TokenTracker {
	acquire.TTL = n.maxTTL
	r := n.newRound(&Spec{Op: acquire, Start: n.clock.Now()})
	for i, lane := range n.lanes {
		lane.Adopt(&r.requests[i], r.start)
	}
	return r.tracker
}

// Token returns the tracker's lock token.
func (t *TokenTracker) Token() node.Token { return t.round.op.Token }

// Op returns a new operation on the tracked key, with its lock token, mode and fence counter.
func (t *TokenTracker) Op(kind node.OpKind, ttl time.Duration) node.Op {
	op := t.round.op
	op.Kind, op.TTL, op.Fence, op.Previous = kind, ttl, 0, ""
	return op
}

// WasContended reports whether a node denied the round that set the token.
func (t *TokenTracker) WasContended() bool { return t.round.Tally().Denied > 0 }

// Undo releases the token on every node that may have it. Each release is sent
// before any later operation on the key.
func (t *TokenTracker) Undo() {
	for i, lane := range t.round.nodes.lanes {
		lane.Undo(&t.states[i])
	}
}

// UndoPrevious releases the lock token that an OpSwap replaces, on the nodes that have not granted the
// swap. It does nothing if t was created by another operation.
func (t *TokenTracker) UndoPrevious() {
	swap := &t.round
	if swap.op.Kind != node.OpSwap {
		return
	}
	op := t.Op(node.OpAcquire, 0)
	op.Token = swap.op.Previous
	previous := swap.nodes.Adopt(op)
	for i, lane := range swap.nodes.lanes {
		if swap.vote(i) != quorum.Granted {
			lane.Undo(&previous.states[i])
		}
	}
}

// UndoPending withdraws the acquire where it is still queued, and releases the key on reply where
// it is in flight. Nodes that have already answered keep the key.
func (t *TokenTracker) UndoPending() {
	for i, lane := range t.round.nodes.lanes {
		lane.UndoPending(&t.states[i])
	}
}

// StopAcquire stops the acquire from being sent or resent to any node. It does not delete the key.
func (t *TokenTracker) StopAcquire() {
	for i, lane := range t.round.nodes.lanes {
		lane.StopAcquire(&t.states[i])
	}
}

// ResendMayRun reports whether node i may yet execute an acquire that was resent after
// a reconnect.
func (t *TokenTracker) ResendMayRun(i int) bool {
	return t.round.nodes.lanes[i].ResendMayRun(&t.states[i])
}

// Stamp raises the key's fence counter on node i to fencing, without waiting for the reply.
func (t *TokenTracker) Stamp(i int, fencing fence.Token, now clock.Instant) {
	t.round.nodes.lanes[i].Submit(&lane.Request{Op: new(t.stampOp(fencing))}, now)
}

// stampOp returns the operation that raises the key's fence counter to fencing.
func (t *TokenTracker) stampOp(fencing fence.Token) node.Op {
	op := t.Op(node.OpStamp, 0)
	op.Fence = fencing
	return op
}
