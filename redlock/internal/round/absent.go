package round

import (
	"context"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// A node is absent from a round if its lane has rejected the call. That lane may be pausing
// between attempts to connect although the node is back. A round that the other nodes
// cannot decide therefore tells the lane that it is needed, and submits the call again.

// markAbsent records that node i's lane has rejected the call. It ignores a release, which
// the lane retries itself, and a stamp, which other goroutines send to nodes that have just
// replied.
func (r *Round) markAbsent(i int) {
	if r.op.Kind == node.OpRelease || r.op.Kind == node.OpStamp {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.records[i].absent, r.anyAbsent = true, true
}

// retryAbsent waits for the other nodes, and then submits the call again to the absent
// nodes whose lanes accept it. It waits for at most half of the timeout, to leave them time
// in case one of the others hangs. The nodes stay absent if the round has reached its goal
// without an outcome, if it has a quorum, or if ctx is done.
func (r *Round) retryAbsent(ctx context.Context) {
	r.await(ctx, r.timeout/2)
	r.mu.Lock()
	outcome := r.ballot.Outcome()
	reached := r.reachedGoal()
	r.mu.Unlock()
	if outcome == quorum.Open && reached {
		return // a majority has voted, and awaitSplit decides how long to wait for the rest
	}
	if r.hasQuorum(outcome) || ctx.Err() != nil {
		return
	}
	accepting := r.reconnectAbsent()
	r.discardVotes(accepting)
	for _, i := range accepting {
		r.send(i)
	}
}

// hasQuorum reports whether a round with the given outcome was decided by nodes that may
// vote.
func (r *Round) hasQuorum(outcome quorum.Outcome) bool {
	switch {
	case outcome != quorum.Won && outcome != quorum.Refused:
		return false
	case outcome == quorum.Won && r.op.Kind != node.OpInspect:
		return true
	}
	// The ballot includes the denials and readings of quarantined nodes.
	return r.nodes.CanFormQuorum(r.nodes.clock.Now())
}

// reconnectAbsent tells the lanes of the absent nodes that they are needed, and clears the
// marks of markAbsent. It returns the nodes that now accept calls.
func (r *Round) reconnectAbsent() (accepting []int) {
	r.anyAbsent = false
	for i, l := range r.nodes.lanes {
		r.mu.Lock()
		absent := r.records[i].absent
		r.records[i].absent = false
		r.mu.Unlock() // never call a lane while holding r.mu
		if absent && l.RequestReconnect() {
			accepting = append(accepting, i)
		}
	}
	return accepting
}

// discardVotes discards the votes of nodes that were never sent the operation, and any outcome
// that depends on them. Wait must not have returned that outcome.
func (r *Round) discardVotes(nodes []int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, i := range nodes {
		r.records[i] = record{}
	}
	cast := r.ballot
	r.ballot = quorum.NewBallot(len(r.records))
	for i := range r.records {
		if r.records[i].reply != nil {
			r.ballot.Cast(i, cast.Vote(i))
		}
	}
}
