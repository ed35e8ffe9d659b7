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
// A silent node whose latest reply was slow may have become slower, or may keep stalling. A try
// cannot afford to wait for stalls, so it allows only for the node's shortest round trip if a
// retry can win without that node.
func (r *Round) awaitSplit(ctx context.Context) {
	r.setGoal(splitResolved)
	defer r.setGoal(Decided)
	votes := r.Votes()
	usual := r.splitLimit(votes, (*lane.Lane).Latency)
	if r.claim.isTry && hasMajorityVoted(r.Tally()) {
		brief := r.splitLimit(votes, (*lane.Lane).RoundTrip)
		if brief < usual && r.awaitCompetitors(ctx, votes, brief) {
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

// awaitCompetitors waits like await, and meanwhile inspects the key on the nodes that have
// denied. It reports whether a majority is left without the silent nodes and those that have an
// old key. Unlike a competitor's key, that will still be there for a retry.
func (r *Round) awaitCompetitors(ctx context.Context, votes []Vote, limit time.Duration) bool {
	now := r.nodes.clock.Now()
	inspected := make(inspections, len(votes))
	usable := 0
	for i, v := range votes {
		if v.Vote == quorum.Granted || v.Vote == quorum.Denied {
			usable++
		}
		if v.Vote == quorum.Denied {
			op := &node.Op{Kind: node.OpInspect, Key: r.op.Key}
			r.nodes.lanes[i].Submit(&lane.Call{Op: op, Receiver: inspected}, now)
		}
	}
	limit = max(limit, 3*now.Lower(r.start)) // time for the inspections' round trip
	r.await(ctx, min(limit, r.timeout))
	for range len(inspected) {
		found := <-inspected
		if found.Vote == quorum.Granted && !split.IsRecent(found.Remaining, r.op.TTL, 2*limit) {
			usable--
		}
	}
	return usable >= quorum.Majority(len(votes))
}

// inspections receives replies. It must have room for all of them.
type inspections chan *node.Reply

// Deliver implements [lane.Receiver].
func (c inspections) Deliver(_ int, reply *node.Reply, _ clock.Instant) { c <- reply }
