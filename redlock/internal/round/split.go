package round

import (
	"context"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/lane"
	"github.com/quorumlock/quorumlock/redlock/internal/split"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// awaitSplit waits for more votes on an acquire that is split so far, for as long as
// [split.Wait] allows. It leaves the goal at Decided.
//
// A silent node whose latest reply was slow may have become slower, or may keep stalling. Its
// vote usually resolves the split. If that has recently failed, and a retry can win without
// the node, the wait allows only for its shortest round trip.
func (r *Round) awaitSplit(ctx context.Context) {
	r.setGoal(splitResolved)
	defer r.setGoal(Decided)
	votes := r.Votes()
	usual := r.splitLimit(votes, (*lane.Lane).Latency)
	brief := r.splitLimit(votes, (*lane.Lane).RoundTrip)
	if brief >= usual || !hasMajorityVoted(r.Tally()) {
		r.await(ctx, usual)
		return
	}
	givesUp := r.nodes.hasRecentSplit() && r.awaitCompetitors(ctx, votes, brief, usual)
	if !givesUp {
		r.await(ctx, usual)
	}
	if r.IsSplit() {
		r.nodes.recordSplit()
	}
}

// recordRetry calls recordSplit if r is a retry that shows that the previous attempt was split
// among competitors.
func (r *Round) recordRetry() {
	if r.op.Kind != node.OpAcquire || r.claim.previous == nil {
		return
	}
	if splitVotes(r.Votes()).ShowsCompetitor(r.claim.previous) {
		r.nodes.recordSplit()
	}
}

// splitMemory is how long an unresolved split shortens the waits of later rounds.
const splitMemory = time.Minute

// recordSplit notes that a slow node has left a split unresolved.
func (n *Nodes) recordSplit() {
	now := n.clock.Now()
	n.latestSplit.Store(&now)
}

func (n *Nodes) hasRecentSplit() bool {
	latest := n.latestSplit.Load()
	return latest != nil && n.clock.Now().Lower(*latest) < splitMemory
}

// splitLimit returns [split.Wait.Limit] for the given measure of a node's latency.
func (r *Round) splitLimit(votes []Vote, latency func(*lane.Lane) time.Duration) time.Duration {
	wait := split.Wait{
		Votes: splitVotes(votes), Previous: r.claim.previous, NodeTimeout: r.claim.nodeTimeout,
		Elapsed: r.nodes.clock.Now().Lower(r.start), Timeout: r.timeout,
	}
	for i, v := range votes {
		if v.Reply.Err == ErrNotAwaited {
			wait.Latencies = append(wait.Latencies, latency(r.nodes.lanes[i]))
		}
	}
	return wait.Limit()
}

// splitVotes returns votes as package split needs them.
func splitVotes(votes []Vote) (converted split.Votes) {
	for _, v := range votes {
		converted = append(converted, split.Vote{Vote: v.Vote, Holder: v.Reply.Holder.Digest()})
	}
	return converted
}

// awaitCompetitors waits like await, and meanwhile inspects the key on the nodes that have
// denied. It reports whether a retry can win without the silent nodes: a majority has granted,
// or has at most the recent key of a competitor, which gives up too. An older key will stay.
func (r *Round) awaitCompetitors(ctx context.Context, votes []Vote, brief, usual time.Duration) bool {
	now := r.nodes.clock.Now()
	inspected := make(inspections, len(votes))
	usable := 0
	for i, v := range votes {
		switch v.Vote {
		case quorum.Granted:
			usable++
		case quorum.Denied:
			call := &lane.Call{Op: &node.Op{Kind: node.OpInspect, Key: r.op.Key}, Receiver: inspected}
			r.nodes.lanes[i].Submit(call, now)
			defer r.nodes.lanes[i].Withdraw(call)
		}
	}
	limit := min(max(brief, 3*now.Lower(r.start)), usual) // time for the inspections' round trip
	r.await(ctx, limit)
	for range len(inspected) {
		found := <-inspected
		if found.Vote == quorum.Denied || split.IsRecent(found.Remaining, r.op.TTL, 2*limit) {
			usable++
		}
	}
	return usable >= quorum.Majority(len(votes))
}

// inspections receives replies. It must have room for all of them.
type inspections chan *node.Reply

// Deliver implements [lane.Receiver].
func (c inspections) Deliver(_ int, reply *node.Reply, _ clock.Instant) { c <- reply }
