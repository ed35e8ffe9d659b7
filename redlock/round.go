package redlock

import (
	"errors"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/fence"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/lane"
	"github.com/quorumlock/quorumlock/redlock/internal/protocol"
)

// errSilent is why a node's vote is unknown when its answer has not come by the
// time the round ended.
var errSilent = errors.New("no answer so far")

// errNotAwaited is the same where it says nothing about the node.
var errNotAwaited = errors.New("no answer was waited for, since the others had decided")

// round is one operation asked of all nodes at once, and the ballot of their
// answers. It decides as soon as it can, and goes on taking late answers.
type round struct {
	op     Op
	start  clock.Instant // read before anything was sent
	ahead  time.Duration // how long one node was asked before the others, whose time begins then
	calls  []lane.Call   // one per node, and the lane's
	voters *protocol.Electorate

	firstDenied bool // the node queried first denied, so the others were not queried

	mu     sync.Mutex // guards what follows
	votes  []vote     // one per node
	until  goal
	aside  int // votes that are set aside
	ballot quorum.Ballot
	waiter chan<- struct{}          // of the call that waits for the ballot to decide; nil if none does
	follow func(i int, reply Reply) // told of each answer, without mu

	few struct { // room for both
		calls [5]lane.Call
		votes [5]vote
	}
}

// vote is what a round has of a node's answer.
type vote struct {
	answer *Reply // nil if it has none
	rtt    time.Duration
	came   bool // the answer is the node's
	aside  bool // for a release: there is nothing to release
}

// newRound prepares the same operation for all nodes.
func (c *core) newRound(op Op, start clock.Instant) *round {
	r := newRound(len(c.lanes), op, start)
	r.voters = c.voters
	return r
}

// newRound prepares the same operation for n nodes, none of which is in quarantine.
func newRound(n int, op Op, start clock.Instant) *round {
	r := &round{}
	r.prepare(n, op, start)
	return r
}

func (r *round) prepare(n int, op Op, start clock.Instant) {
	r.op, r.start, r.ballot = op, start, quorum.NewBallot(n)
	if n <= len(r.few.calls) {
		r.calls, r.votes = r.few.calls[:n], r.few.votes[:n]
	} else {
		r.calls, r.votes = make([]lane.Call, n), make([]vote, n)
	}
	for i := range r.calls {
		r.calls[i] = lane.Call{Op: &r.op, Asker: r, Node: int32(i)}
	}
}

// send queues the round's calls with all lanes.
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
		r.Answer(i, &Reply{Vote: quorum.Unsent, Err: err}, r.start)
	}
}

// vote is what a node has said by now.
func (r *round) vote(i int) quorum.Vote {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.ballot.Vote(i)
}

// anyDenied reports whether a node has said that somebody else has the key.
func (r *round) anyDenied() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.ballot.Tally().Denied > 0
}

// deferVote keeps the vote of a node that has nothing to release until the others
// have voted: the key is as free there as if it had been deleted, but a node that
// was not reached says nothing of those that still hold it.
func (r *round) deferVote(i int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	before := r.reachedGoal()
	r.votes[i].aside = true
	r.aside++
	if !before && r.reachedGoal() {
		r.wakeWaiter()
	}
}

// Answer implements lane.Asker: it counts a node's reply. It may be called for a call that has been
// given up: the ballot then takes it as a late vote.
func (r *round) Answer(i int, reply *Reply, now clock.Instant) {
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
	r.votes[i].came = true
	r.countVote(i, reply, now.Lower(r.start))
	follow := r.follow
	r.mu.Unlock()
	if follow != nil {
		follow(i, *reply)
	}
}

// onReply calls f for every node's answer, once: here for those that have come, and
// for the others as they come. With nil, nothing is called for the others.
func (r *round) onReply(f func(i int, reply Reply)) {
	var came []int
	r.mu.Lock()
	r.follow = f
	for i := range r.calls {
		if f != nil && r.votes[i].came {
			came = append(came, i)
		}
	}
	r.mu.Unlock()
	for _, i := range came {
		f(i, *r.votes[i].answer) // an answer that has come stays as it is
	}
}

// countVote records node i's reply and wakes the waiter if the round has reached
// its goal. r.mu must be held.
func (r *round) countVote(i int, reply *Reply, rtt time.Duration) {
	before := r.reachedGoal()
	r.ballot.Cast(i, reply.Vote)
	r.votes[i].answer, r.votes[i].rtt = reply, rtt
	if !before && r.reachedGoal() {
		r.wakeWaiter()
	}
}

// setWaiter has told receive once when the ballot decides; nil takes that back. It reports
// false when the ballot has decided before, and nothing will come.
func (r *round) setWaiter(told chan<- struct{}) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.reachedGoal() {
		r.waiter = nil // finish counts on, but it has been decided
		return false
	}
	r.waiter = told
	return true
}

// wakeWaiter wakes who waits. r.mu is held.
func (r *round) wakeWaiter() {
	if r.waiter != nil {
		select {
		case r.waiter <- struct{}{}:
		default: // its time is over at the same moment
		}
		r.waiter = nil
	}
}

// finish stops waiting: what was not sent by now is never sent, releases
// excepted, and what was not answered counts as unknown. It returns the final
// outcome, and the votes that made it unless it is Won.
func (r *round) finish(lanes []*lane.Lane) (quorum.Outcome, []Vote) {
	r.mu.Lock()
	if r.reachedGoal() && (r.aside == 0 || r.ballot.Outcome() != quorum.Open) {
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
		if r.votes[i].aside {
			reply = &Reply{Vote: quorum.Granted}
			r.aside--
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

// result is the outcome with its votes. r.mu is held.
func (r *round) result(lanes []*lane.Lane) (quorum.Outcome, []Vote) {
	if r.ballot.Outcome() == quorum.Won && r.until != allVoted {
		return quorum.Won, nil
	}
	return r.ballot.Outcome(), r.snapshotLocked(lanes)
}

// replies are what the nodes have said, once finish has been called.
func (r *round) replies() []*Reply {
	r.mu.Lock()
	defer r.mu.Unlock()
	replies := make([]*Reply, len(r.votes))
	for i := range r.votes {
		replies[i] = r.votes[i].answer
	}
	return replies
}

// An acquireRound is the round of an attempt. It also tracks which nodes may hold
// the token.
type acquireRound struct {
	round
	grants []lane.Grant
	few    [5]lane.Grant
}

// newAcquireRound prepares the acquire of key for all nodes.
func (c *core) newAcquireRound(key string, token Token, ttl time.Duration, start clock.Instant) *acquireRound {
	op := Op{Kind: OpAcquire, Key: c.prefixedKey(key), Token: token, TTL: ttl}
	if c.cfg.Fenced {
		op.Counter, op.CounterTTL = counterKey(op.Key), c.cfg.FenceTTL
		op.Fence = fence.Token(start.Wall().UnixMicro())
	}
	a := &acquireRound{}
	a.prepare(len(c.lanes), op, start)
	a.voters = c.voters
	if a.grants = a.few[:0]; len(a.calls) > len(a.few) {
		a.grants = make([]lane.Grant, 0, len(a.calls))
	}
	a.grants = a.grants[:len(a.calls)]
	for i := range a.calls {
		a.calls[i].Grant = &a.grants[i]
	}
	return a
}

// deriveOp is another operation on the round's key, with its token and counter.
func (a *acquireRound) deriveOp(kind OpKind, ttl time.Duration, number fence.Token) Op {
	op := a.op
	op.Kind, op.TTL, op.Fence, op.Previous = kind, ttl, number, ""
	return op
}

// deriveRound prepares an extension or the release of the round's key on all nodes.
func (a *acquireRound) deriveRound(c *core, kind OpKind, ttl time.Duration, start clock.Instant) *round {
	r := c.newRound(a.deriveOp(kind, ttl, 0), start)
	for i := range r.calls {
		r.calls[i].Grant = &a.grants[i]
	}
	return r
}

// undo releases the round's token on every node that may have it.
func (a *acquireRound) undo(lanes []*lane.Lane) {
	for i, lane := range lanes {
		lane.Undo(&a.grants[i])
	}
}
