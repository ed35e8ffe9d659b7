package protocol

import (
	"errors"

	"github.com/quorumlock/quorumlock/fence"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/node"
)

var (
	// ErrNoFence: a grant came without one, which only nodes made elsewhere do.
	ErrNoFence = errors.New("it granted the key without a fence")
	// ErrGone: a stamp found the key of nobody.
	ErrGone = errors.New("what it granted is not there any more")
	// ErrEndless: an inspection found a key that lasts for ever, which no lock does.
	ErrEndless = errors.New("a key without an end, so it is no lock, but a key of the application")
)

// Count is what a node's reply to op counts as, and why if that is no definite vote. A
// grant in quarantine does not count, nor one without the fence that it should have. A
// stamp that finds nobody's key is no denial: nobody holds the lock, but the node no longer
// knows that it granted it. Nor is it one that a node which has forgotten it has no key to
// extend, swap or release: quarantined is then what [Electorate.Forgotten] says.
func Count(op *node.Op, reply *node.Reply, quarantined *node.QuarantineError) (quorum.Vote, error) {
	switch granted := reply.Vote == quorum.Granted; {
	case granted && quarantined != nil && (op.Kind <= node.OpExtend || op.Kind == node.OpSwap):
		return quorum.Unknown, quarantined
	case reply.Vote == quorum.Denied && reply.Holder == "" && quarantined != nil && (op.Kind == node.OpExtend || op.Kind == node.OpRelease || op.Kind == node.OpSwap):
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

// Over reports whether the ballot is decided, or the only nodes yet to vote are
// those with nothing to do. aside is the number of such nodes.
func Over(b *quorum.Ballot, aside int) bool {
	return b.Outcome() != quorum.Open || b.Tally().Pending == aside
}

// Fences is what the nodes that count for an attempt have raised their counters to. The
// fence of its lease is the largest.
type Fences struct {
	Largest fence.Token
	At      int // how many nodes came to just that
	Granted int // … and to any
}

// With is f and one more node.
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

// Agreed reports whether a quorum of so many nodes is at the largest, which is then the
// fence. Otherwise it has to be stamped on a quorum first.
func (f Fences) Agreed(nodes int) bool { return f.At >= quorum.Majority(nodes) }

// Joins reports whether a node counts for a fence by what its counter was raised to, with the
// lock or by a stamp: only by just that. That a counter is higher proves nothing, since
// another attempt may have raised it, and count it for itself.
func Joins(raised, chosen fence.Token) bool { return raised == chosen }
