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
// A silent node whose latest reply was slow may have become slower, or may keep stalling.
// Competitors that have not seen that reply allow only for its shortest round trip. Once they
// have given up, a retry can win without that node, so the wait ends too. It must not end
// before: the other keys may stay, and the retry would then need the slow node.
func (r *Round) awaitSplit(ctx context.Context) {
	r.setGoal(splitResolved)
	defer r.setGoal(Decided)
	votes := r.Votes()
	usual := r.splitLimit(votes, (*lane.Lane).Latency)
	brief := r.splitLimit(votes, (*lane.Lane).RoundTrip)
	roundTrip := r.nodes.clock.Now().Lower(r.start)
	othersDone := brief + max(brief/4, roundTrip)
	inspected := othersDone + max(brief/4, 2*roundTrip)
	if inspected < usual && hasMajorityVoted(r.Tally()) {
		r.await(ctx, othersDone)
		if r.IsSplit() && r.hasFreeMajority(ctx, votes, inspected) {
			return
		}
	}
	r.await(ctx, usual)
}

// splitLimit returns [split.Wait.Limit] for the given measure of a node's latency.
func (r *Round) splitLimit(votes []Vote, latency func(*lane.Lane) time.Duration) time.Duration {
	wait := split.Wait{
		Previous: r.claim.previous, NodeTimeout: r.claim.nodeTimeout,
		Elapsed: r.nodes.clock.Now().Lower(r.start), Timeout: r.timeout,
	}
	for i, v := range votes {
		wait.Votes = append(wait.Votes, split.Vote{Vote: v.Vote, Holder: v.Reply.Holder.Digest()})
		if v.Reply.Err == ErrNotAwaited {
			wait.Latencies = append(wait.Latencies, latency(r.nodes.lanes[i]))
		}
	}
	return wait.Limit()
}

// hasFreeMajority inspects the key on the nodes that have denied, and waits like await. It
// reports whether a majority has granted, or no longer has the key.
func (r *Round) hasFreeMajority(ctx context.Context, votes []Vote, limit time.Duration) bool {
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
		if found := <-inspected; found.Vote == quorum.Denied {
			free++
		}
	}
	return free >= quorum.Majority(len(votes))
}

// inspections receives replies. It must have room for all of them.
type inspections chan *node.Reply

// Deliver implements [lane.Receiver].
func (c inspections) Deliver(_ int, reply *node.Reply, _ clock.Instant) { c <- reply }
