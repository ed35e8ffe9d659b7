package protocol

import (
	"errors"

	"github.com/quorumlock/quorumlock/fence"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/node"
)

var (
	// ErrNoFence means that a custom Node granted a fenced acquire without a valid fencing token.
	ErrNoFence = errors.New("granted without a fencing token")
	// ErrGone means that a stamp did not find the key that the node had granted.
	ErrGone = errors.New("granted key no longer exists")
	// ErrEndless means that an inspected key has no TTL and so cannot be a lock.
	ErrEndless = errors.New("key has no TTL, so it is application data and not a lock")
)

// Count converts a node's reply to op into a vote, and returns the error that
// explains the vote, if any. These replies become [quorum.Unknown]:
//   - a granted acquire, stamp, extend or swap from a quarantined node
//   - a grant that has an error or lacks a required fencing token
//   - a stamp that finds no key: the node lost the grant, but no other client
//     holds the key there
//   - an extend, swap or release that finds no key on a node that may have lost
//     it in a restart, or that a node denies after a failover
//
// For the last case, quarantined must come from [Voters.ExcusingQuarantine].
func Count(op *node.Op, reply *node.Reply, quarantined *node.QuarantineError) (quorum.Vote, error) {
	switch granted := reply.Vote == quorum.Granted; {
	case granted && quarantined != nil && givesLease(op.Kind):
		return quorum.Unknown, quarantined
	case reply.Vote == quorum.Denied && isExcused(reply, quarantined) && (op.Kind == node.OpExtend || op.Kind == node.OpRelease || op.Kind == node.OpSwap):
		return quorum.Unknown, quarantined
	case granted && reply.Err != nil:
		return quorum.Unknown, reply.Err
	case granted && op.Kind == node.OpInspect && reply.Remaining == 0:
		return quorum.Granted, ErrEndless
	case granted && op.Kind == node.OpAcquire && op.Counter != "" && !reply.Fence.Valid():
		return quorum.Unknown, ErrNoFence
	case op.Kind == node.OpStamp && reply.Vote == quorum.Denied && reply.Holder == "":
		return quorum.Unknown, ErrGone
	}
	return reply.Vote, reply.Err
}

// isExcused reports whether the quarantine q, which may be nil, explains a denial. Any quarantine
// explains a missing key. A failover also explains another holder, because a promoted replica may
// still have the lock token of an earlier lease.
func isExcused(denial *node.Reply, q *node.QuarantineError) bool {
	return q != nil && (denial.Holder == "" || q.Cause == node.CauseFailover)
}

// givesLease reports whether a grant of the given kind helps to give or prolong a lease.
func givesLease(kind node.OpKind) bool { return kind <= node.OpExtend || kind == node.OpSwap }

// IsFinished reports whether a round can stop waiting: b is decided, or the only nodes yet to vote
// have nothing to release because their acquire was withdrawn. withdrawn is their number.
func IsFinished(b *quorum.Ballot, withdrawn int) bool {
	return b.Outcome() != quorum.Open || b.Tally().Pending == withdrawn
}

// Fences summarizes the fence counters of the nodes whose grants count for an
// attempt. The largest becomes the lease's fencing token.
type Fences struct {
	Largest fence.Token // largest fence counter among the grants, and so the lease's fencing token
	At      int         // number of granting nodes whose fence counter has the largest value
	Granted int         // number of nodes that granted
}

// With returns f updated with one more node's counter value.
func (f Fences) With(granted fence.Token) Fences {
	f.Granted++
	switch {
	case granted > f.Largest:
		f.Largest, f.At = granted, 1
	case granted == f.Largest:
		f.At++
	}
	return f
}

// Agreed reports whether the counter equals Largest on a quorum, given the
// total number of nodes. If not, the client must raise the counters of a quorum
// to Largest ("stamp" them) before it uses Largest as a fencing token.
func (f Fences) Agreed(nodes int) bool { return f.At >= quorum.Majority(nodes) }

// CountsForFence reports whether a node counts toward the quorum for the chosen fencing
// token, given the value to which an acquire or stamp raised its counter. The
// values must be equal: if the counter is higher, another attempt may have
// produced the chosen value there and counted the node for itself.
func CountsForFence(raised, chosen fence.Token) bool { return raised == chosen }
