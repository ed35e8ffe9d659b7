package redlock

import (
	"errors"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/lane"
	"github.com/quorumlock/quorumlock/redlock/internal/protocol"
)

// errSilent marks a node whose reply was still needed when the round timed out
// or was interrupted.
var errSilent = errors.New("no reply yet")

// errNotAwaited marks a node that had not replied when the other nodes decided
// the round. It does not indicate a fault.
var errNotAwaited = errors.New("reply not needed")

// A round sends one operation to all nodes and counts their votes. It is
// decided as early as possible, but keeps recording late replies.
type round struct {
	op        Op
	start     clock.Instant // read before anything was sent
	probeTime time.Duration // time spent on the node queried first; added to the timeout
	calls     []lane.Call   // one per node, owned by that node's lane
	voters    *protocol.Electorate

	firstDenied bool // the node queried first denied, so the others were not queried

	mu        sync.Mutex // guards the fields below
	votes     []vote     // one per node
	until     goal
	deferred  int // number of votes deferred by deferVote
	ballot    quorum.Ballot
	waiter    chan<- struct{}          // signaled when the round reaches its goal; may be nil
	replyHook func(i int, reply Reply) // called for each reply, without mu held

	inline struct { // inline storage that avoids allocations for up to five nodes
		calls [5]lane.Call
		votes [5]vote
	}
}

// A vote records one node's reply in a round.
type vote struct {
	reply    *Reply // nil until the vote is counted
	rtt      time.Duration
	received bool // reply was passed to Deliver, not filled in by finish
	deferred bool // deferred because the node has nothing to release
}

// newRound prepares the same operation for all nodes.
func (c *core) newRound(op Op, start clock.Instant) *round {
	r := newRound(len(c.lanes), op, start)
	r.voters = c.voters
	return r
}

// newRound prepares op for n nodes, without quarantine checks.
func newRound(n int, op Op, start clock.Instant) *round {
	r := &round{}
	r.prepare(n, op, start)
	return r
}

func (r *round) prepare(n int, op Op, start clock.Instant) {
	r.op, r.start, r.ballot = op, start, quorum.NewBallot(n)
	if n <= len(r.inline.calls) {
		r.calls, r.votes = r.inline.calls[:n], r.inline.votes[:n]
	} else {
		r.calls, r.votes = make([]lane.Call, n), make([]vote, n)
	}
	for i := range r.calls {
		r.calls[i] = lane.Call{Op: &r.op, Receiver: r, Node: int32(i)}
	}
}

// send queues the round's operation on every lane.
func (r *round) send(lanes []*lane.Lane) {
	for i := range lanes {
		r.sendOne(lanes, i)
	}
}

// sendOne queues the call for one node.
func (r *round) sendOne(lanes []*lane.Lane, i int) {
	switch err := lanes[i].Submit(&r.calls[i], r.start); {
	case err == lane.ErrTakenBack:
		r.deferVote(i)
	case err != nil:
		r.Deliver(i, &Reply{Vote: quorum.Unsent, Err: err}, r.start)
	}
}

// vote returns node i's current vote.
func (r *round) vote(i int) quorum.Vote {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.ballot.Vote(i)
}

// tally returns the current vote counts, including late votes.
func (r *round) tally() quorum.Tally {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.ballot.Tally()
}

// anyDenied reports whether any node has denied the operation.
func (r *round) anyDenied() bool { return r.tally().Denied > 0 }

// deferVote postpones the vote of a node that has nothing to release until the
// other nodes have voted. The key is free on that node, but counting it early
// could end the round before the nodes that do hold the key have replied.
func (r *round) deferVote(i int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	before := r.reachedGoal()
	r.votes[i].deferred = true
	r.deferred++
	if !before && r.reachedGoal() {
		r.wakeWaiter()
	}
}

// Deliver implements lane.Receiver by counting node i's reply. It may be called
// after the round has finished, in which case the reply is a late vote.
func (r *round) Deliver(i int, reply *Reply, now clock.Instant) {
	var quarantined *QuarantineError
	switch {
	case r.voters == nil:
	case reply.Vote == quorum.Granted:
		quarantined = r.voters.Quarantined(i, r.start, now)
	case reply.Vote == quorum.Denied:
		quarantined = r.voters.Forgotten(i, r.start, now)
	}
	if vote, err := protocol.Count(&r.op, reply, quarantined); vote != reply.Vote || err != nil && reply.Err == nil {
		counted := *reply
		counted.Vote, counted.Err, counted.Nothing = vote, err, reply.Vote == quorum.Denied
		reply = &counted
	}
	r.mu.Lock()
	r.votes[i].received = true
	r.countVote(i, reply, now.Lower(r.start))
	follow := r.replyHook
	r.mu.Unlock()
	if follow != nil {
		follow(i, *reply)
	}
}

// onReply calls f once for each node's reply: immediately for replies already
// received, and on arrival for the rest. A nil f stops further calls.
func (r *round) onReply(f func(i int, reply Reply)) {
	var came []int
	r.mu.Lock()
	r.replyHook = f
	for i := range r.calls {
		if f != nil && r.votes[i].received {
			came = append(came, i)
		}
	}
	r.mu.Unlock()
	for _, i := range came {
		f(i, *r.votes[i].reply) // a received reply never changes, so mu is not needed
	}
}

// countVote records node i's reply and wakes the waiter if the round has reached
// its goal. r.mu must be held.
func (r *round) countVote(i int, reply *Reply, rtt time.Duration) {
	before := r.reachedGoal()
	r.ballot.Cast(i, reply.Vote)
	r.votes[i].reply, r.votes[i].rtt = reply, rtt
	if !before && r.reachedGoal() {
		r.wakeWaiter()
	}
}

// setWaiter arranges for one send on wake when the round reaches its goal. A
// nil channel cancels that. If the goal has already been reached, setWaiter
// returns false and nothing is sent.
func (r *round) setWaiter(wake chan<- struct{}) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.reachedGoal() {
		r.waiter = nil // votes counted later must not wake a stale waiter
		return false
	}
	r.waiter = wake
	return true
}

// wakeWaiter signals the waiting call, if any. r.mu must be held.
func (r *round) wakeWaiter() {
	if r.waiter != nil {
		select {
		case r.waiter <- struct{}{}:
		default: // already woken by its timeout
		}
		r.waiter = nil
	}
}

// finish ends the wait for the round. If the round is undecided, it withdraws
// unsent operations other than releases, and counts missing replies as unknown.
// It returns the final outcome and the votes, as result does.
func (r *round) finish(lanes []*lane.Lane) (quorum.Outcome, []Vote) {
	r.mu.Lock()
	if r.reachedGoal() && (r.deferred == 0 || r.ballot.Outcome() != quorum.Open) {
		defer r.mu.Unlock()
		return r.result(lanes)
	}
	r.mu.Unlock()
	for i := range r.calls {
		if r.vote(i) != quorum.Pending {
			continue
		}
		reply := &Reply{Vote: quorum.Unknown, Err: errSilent}
		if lanes[i].Withdraw(&r.calls[i]) {
			reply.Vote = quorum.Unsent
		}
		r.mu.Lock()
		if r.votes[i].deferred {
			reply = &Reply{Vote: quorum.Granted}
			r.deferred--
		}
		if r.ballot.Vote(i) == quorum.Pending {
			r.countVote(i, reply, 0)
		}
		r.mu.Unlock()
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.result(lanes)
}

// result returns the outcome and the votes. It omits the votes of a won round
// unless the goal is allVoted. r.mu must be held.
func (r *round) result(lanes []*lane.Lane) (quorum.Outcome, []Vote) {
	if r.ballot.Outcome() == quorum.Won && r.until != allVoted {
		return quorum.Won, nil
	}
	return r.ballot.Outcome(), r.snapshotLocked(lanes)
}

// replies returns each node's reply. Call it only after finish.
func (r *round) replies() []*Reply {
	r.mu.Lock()
	defer r.mu.Unlock()
	replies := make([]*Reply, len(r.votes))
	for i := range r.votes {
		replies[i] = r.votes[i].reply
	}
	return replies
}
