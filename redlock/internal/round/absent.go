package round

import (
	"context"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// The lane of an absent node may be pausing between connection attempts although the node is back. If
// the other nodes cannot decide a round, it therefore asks that lane to reconnect now, and submits the
// request again.

// markAbsent records that node i's lane has rejected the request. It ignores a release, which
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

// retryAbsent waits for the other nodes, then asks the absent nodes' lanes to reconnect, and submits
// the request again to those that accept it. It waits for at most half of the timeout, to leave the
// absent nodes time if another node hangs. It retries nothing if the round has reached its goal without
// an outcome, if it has a quorum, or if ctx is done.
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

// hasQuorum reports whether nodes that may vote have decided the round with outcome, so that the absent
// nodes need no retry.
func (r *Round) hasQuorum(outcome quorum.Outcome) bool {
	switch {
	case outcome != quorum.Won && outcome != quorum.Refused:
		return false
	case outcome == quorum.Won && r.op.Kind != node.OpInspect:
		return true
	}
	// Denials and OpInspect replies count even from quarantined nodes, so check the nodes too.
	return r.nodes.CanFormQuorum(r.nodes.clock.Now())
}

// reconnectAbsent asks the lanes of the absent nodes to reconnect now, and clears the marks of
// markAbsent. It returns the nodes whose lanes now accept requests.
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
