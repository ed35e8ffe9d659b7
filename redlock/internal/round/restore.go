package round

import (
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/fence"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/lane"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// IsSettled reports whether no request that sets the key on node i is queued, in flight or able to run
// later. The node can then get the key only through [TokenTracker.Restore].
func (t *TokenTracker) IsSettled(i int) bool { return t.round.nodes.lanes[i].IsSettled(&t.states[i]) }

// HasConfirmed reports whether node i has granted an acquire, swap or extend of the lock token
// since the latest restore there, and is not known to have restarted afterward.
func (t *TokenTracker) HasConfirmed(i int) bool {
	return t.round.nodes.lanes[i].HasConfirmed(&t.states[i])
}

// Restore queues an operation that sets the key for ttl on node i, and reports whether it did. holder
// is the lock token that the node has instead, or "". fencing is the lease's fencing token, or zero. If
// holder is another client's, Restore sends nothing and calls denied. It also calls denied if the node
// denies the operation. denied must not block.
func (t *TokenTracker) Restore(i int, holder node.Token, ttl time.Duration, fencing fence.Token, now clock.Instant, denied func(i int)) bool {
	var op node.Op
	switch holder {
	case "":
		op = t.Op(node.OpAcquire, ttl)
		op.Fence = fencing
		op.Restore = op.Fair // reservations would otherwise keep the lease off this node
	case t.round.op.Previous: // the node missed the swap
		op = t.Op(node.OpSwap, ttl)
		op.Previous = holder
	default:
		denied(i)
		return false
	}
	return t.round.nodes.lanes[i].Restore(&lane.Request{Op: &op, TokenState: &t.states[i], Receiver: denialReceiver(denied), Node: int16(i)}, now)
}

// A denialReceiver is a [lane.Receiver] that is called only for denials.
type denialReceiver func(i int)

// Deliver calls f with i if node i has denied the request, and ignores any other reply.
func (f denialReceiver) Deliver(i int, reply *node.Reply, _ clock.Instant) {
	if reply.Vote == quorum.Denied {
		f(i)
	}
}
