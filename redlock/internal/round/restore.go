package round

import (
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/fence"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/lane"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// IsSettled reports whether node i can get the key only through [Claim.Restore].
func (c *Claim) IsSettled(i int) bool { return c.round.nodes.lanes[i].IsSettled(&c.states[i]) }

// HasConfirmed reports whether node i has confirmed the key since the latest restore,
// and is not known to have restarted afterward.
func (c *Claim) HasConfirmed(i int) bool { return c.round.nodes.lanes[i].HasConfirmed(&c.states[i]) }

// Restore queues an operation that sets the key for ttl on node i, and reports whether
// it did. holder is what the node has instead of the token. Restore sends nothing if
// that is another client's token. In that case, or once the node denies the operation,
// it calls denied, which must not block. number is the lease's fencing token, or zero.
func (c *Claim) Restore(i int, holder node.Token, ttl time.Duration, number fence.Token, now clock.Instant, denied func(i int)) bool {
	var op node.Op
	switch holder {
	case "":
		op = c.Op(node.OpAcquire, ttl)
		op.Fence = number
		op.Restore = op.Fair // reservations would otherwise keep the lease off this node
	case c.round.op.Previous: // the node missed the swap
		op = c.Op(node.OpSwap, ttl)
		op.Previous = holder
	default:
		denied(i)
		return false
	}
	return c.round.nodes.lanes[i].Restore(&lane.Request{Op: &op, TokenState: &c.states[i], Receiver: denialReceiver(denied), Node: int16(i)}, now)
}

// A denialReceiver is a [lane.Receiver] that is called only for denials.
type denialReceiver func(i int)

func (f denialReceiver) Deliver(i int, reply *node.Reply, _ clock.Instant) {
	if reply.Vote == quorum.Denied {
		f(i)
	}
}
