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

// A Claim tracks which nodes may hold one lock token, from the round that set the
// token until it is released or undone. It is safe for concurrent use.
type Claim struct {
	round  Round             // sets the token; stored here to save an allocation
	states []lane.TokenState // one per node, owned by that node's lane
	inline [inlineNodes]lane.TokenState

	// These fields of the Spec apply only to an acquire.
	nodeTimeout time.Duration
	previous    split.Votes
}

// newClaim returns the claim of s.Op. The caller must initialize its round.
func (n *Nodes) newClaim(s *Spec) *Claim {
	c := &Claim{nodeTimeout: s.NodeTimeout, previous: s.Previous}
	c.states = perNode(n, &c.inline)
	if s.Op.Kind == node.OpSwap {
		for i := range c.states {
			c.states[i] = lane.Inherited(n.maxTTL)
		}
	}
	return c
}

// Adopt returns the claim of acquire, an OpAcquire that another process has sent. It
// assumes that any node may hold the key for up to [Config.MaxTTL].
func (n *Nodes) Adopt(acquire node.Op) *Claim {
	acquire.TTL = n.maxTTL
	r := n.newRound(&Spec{Op: acquire, Start: n.clock.Now()})
	for i, lane := range n.lanes {
		lane.Adopt(&r.requests[i], r.start)
	}
	return r.claim
}

// Token returns the claim's lock token.
func (c *Claim) Token() node.Token { return c.round.op.Token }

// Op returns a new operation with the claim's key, token and fence counter.
func (c *Claim) Op(kind node.OpKind, ttl time.Duration) node.Op {
	op := c.round.op
	op.Kind, op.TTL, op.Fence, op.Previous = kind, ttl, 0, ""
	return op
}

// WasContended reports whether a node denied the round that set the token.
func (c *Claim) WasContended() bool { return c.round.Tally().Denied > 0 }

// Undo releases the token on every node that may have it. Each release is sent
// before any later operation on the key.
func (c *Claim) Undo() {
	for i, lane := range c.round.nodes.lanes {
		lane.Undo(&c.states[i])
	}
}

// UndoPrevious releases the previous token on the nodes that missed a swap.
// It does nothing for other claims.
func (c *Claim) UndoPrevious() {
	swap := &c.round
	if swap.op.Kind != node.OpSwap {
		return
	}
	op := c.Op(node.OpAcquire, 0)
	op.Token = swap.op.Previous
	previous := swap.nodes.Adopt(op)
	for i, lane := range swap.nodes.lanes {
		if swap.vote(i) != quorum.Granted {
			lane.Undo(&previous.states[i])
		}
	}
}

// Disown undoes the acquires that are queued or in flight, but not those that have
// completed.
func (c *Claim) Disown() {
	for i, lane := range c.round.nodes.lanes {
		lane.Disown(&c.states[i])
	}
}

// Leave stops the acquire from being sent or resent to any node. It does not delete
// the key.
func (c *Claim) Leave() {
	for i, lane := range c.round.nodes.lanes {
		lane.Leave(&c.states[i])
	}
}

// MayRepeat reports whether node i may yet execute an acquire that was resent after
// a reconnect.
func (c *Claim) MayRepeat(i int) bool { return c.round.nodes.lanes[i].MayRepeat(&c.states[i]) }

// Stamp raises the key's fence counter on node i to number, without waiting for the
// reply.
func (c *Claim) Stamp(i int, number fence.Token, now clock.Instant) {
	c.round.nodes.lanes[i].Submit(&lane.Request{Op: new(c.stampOp(number))}, now)
}

func (c *Claim) stampOp(number fence.Token) node.Op {
	op := c.Op(node.OpStamp, 0)
	op.Fence = number
	return op
}
