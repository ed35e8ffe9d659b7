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
// A silent node whose latest reply was slow may have become slower, or may keep stalling. If a
// retry can win without that node, the wait allows only for its shortest round trip.
func (r *Round) awaitSplit(ctx context.Context) {
	r.setGoal(splitResolved)
	defer r.setGoal(Decided)
	votes := r.Votes()
	wait := r.splitWait(votes, (*lane.Lane).Latency)
	if wait.Previous != nil && !wait.Votes.HasNewHolder(wait.Previous) {
		r.nodes.latestSplit.Store(nil) // nobody else has given up, so it does not help to go first
	}
	usual := wait.Limit()
	brief := r.splitWait(votes, (*lane.Lane).RoundTrip).Limit()
	if brief >= usual || !hasMajorityVoted(r.Tally()) {
		r.await(ctx, usual)
		return
	}
	if !r.awaitCompetitors(ctx, votes, brief, usual) {
		r.await(ctx, usual)
	}
	if r.IsSplit() {
		r.nodes.recordSplit()
	}
}

// recordRetry calls recordSplit if r is a retry which shows that the previous attempt was split
// among competitors.
func (r *Round) recordRetry() {
	isRetry := r.op.Kind == node.OpAcquire && r.claim.previous != nil
	if isRetry && splitVotes(r.Votes()).ShowsCompetitor(r.claim.previous) {
		r.nodes.recordSplit()
	}
}

// recordSplit notes that a slow node has left a split unresolved.
func (n *Nodes) recordSplit() {
	now := n.clock.Now()
	n.latestSplit.Store(&now)
}

// splitVotes returns votes as package split needs them.
func splitVotes(votes []Vote) (converted split.Votes) {
	for _, v := range votes {
		converted = append(converted, split.Vote{Vote: v.Vote, Holder: v.Reply.Holder.Digest()})
	}
	return converted
}

// splitWait describes the round for the given measure of a node's latency.
func (r *Round) splitWait(votes []Vote, latency func(*lane.Lane) time.Duration) split.Wait {
	wait := split.Wait{
		Votes: splitVotes(votes), Previous: r.claim.previous, NodeTimeout: r.claim.nodeTimeout,
		Elapsed: r.nodes.clock.Now().Lower(r.start), Timeout: r.timeout,
	}
	for i, v := range votes {
		if v.Reply.Err == ErrNotAwaited {
			wait.Latencies = append(wait.Latencies, latency(r.nodes.lanes[i]))
		}
	}
	return wait
}

// splitMemory is how long an unresolved split makes later rounds give up first.
const splitMemory = time.Minute

// awaitCompetitors waits like await, for about brief, and inspects the key on the nodes that
// have denied. It reports whether a retry can win without the silent nodes.
//
// That is so if the competitors give up too. But a client that has just died looks like one of
// them, and a retry would then need a silent node after all. A round therefore waits until
// their keys are gone. It gives up first only if a slow node has recently left a split
// unresolved, and their keys are new.
func (r *Round) awaitCompetitors(ctx context.Context, votes []Vote, brief, usual time.Duration) bool {
	now := r.nodes.clock.Now()
	roundTrip := now.Lower(r.start)
	limit := min(max(brief, 3*roundTrip), usual) // time for the inspections' round trip
	if latest := r.nodes.latestSplit.Load(); latest != nil && now.Lower(*latest) < splitMemory {
		return r.hasFreeMajority(ctx, votes, limit, func(remaining time.Duration) bool {
			return split.IsRecent(remaining, r.op.TTL, 2*limit)
		})
	}
	othersDone := min(limit+limit/4, usual)
	r.await(ctx, othersDone)
	if !r.IsSplit() {
		return false
	}
	limit = min(othersDone+max(limit/4, 2*roundTrip), usual)
	return r.hasFreeMajority(ctx, votes, limit, func(time.Duration) bool { return false })
}

// hasFreeMajority inspects the key on the nodes that have denied, and waits like await. It
// reports whether a majority has granted, has no key, or has one for whose remaining TTL
// willGo returns true.
func (r *Round) hasFreeMajority(ctx context.Context, votes []Vote, limit time.Duration, willGo func(time.Duration) bool) bool {
	now := r.nodes.clock.Now()
	inspected := make(inspections, len(votes))
	free := 0
	for i, v := range votes {
		switch v.Vote {
		case quorum.Granted:
			free++
		case quorum.Denied:
			call := &lane.Call{Op: &node.Op{Kind: node.OpInspect, Key: r.op.Key}, Receiver: inspected}
			r.nodes.lanes[i].Submit(call, now)
			defer r.nodes.lanes[i].Withdraw(call)
		}
	}
	r.await(ctx, limit)
	for range len(inspected) {
		found := <-inspected
		if found.Vote == quorum.Denied || willGo(found.Remaining) {
			free++
		}
	}
	return free >= quorum.Majority(len(votes))
}

// inspections receives replies. It must have room for all of them.
type inspections chan *node.Reply

// Deliver implements [lane.Receiver].
func (c inspections) Deliver(_ int, reply *node.Reply, _ clock.Instant) { c <- reply }
