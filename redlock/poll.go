package redlock

import (
	"context"
	"errors"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/turn"
)

// firstTimeout limits how long an attempt waits for the node that it queries
// first, so that one hung node adds little delay.
const firstTimeout = 50 * time.Millisecond

var errNotAsked = errors.New("not queried because the first node did not grant the lock")

// A pollPlan specifies how an attempt queries the nodes.
type pollPlan struct {
	limit time.Duration // how long to wait for replies
	first int           // the node to query before the others, or turn.AllNodes
	place *place        // the caller's entry in the nodes' queues, or nil

	detectSplit bool          // wait until a split vote can be told from a held key
	previous    *AttemptError // with detectSplit, the call's previous failure or nil
}

// fanOut sends r to all nodes. If plan.first names a node, it queries that node
// first, and the others only if that node grants or is slow.
func (l *Locker) fanOut(ctx context.Context, r *round, plan pollPlan) {
	if plan.detectSplit {
		r.until = majorityVoted
	}
	if plan.first == turn.AllNodes {
		r.send(l.lanes)
		return
	}
	r.firstDenied = l.pollFirst(ctx, r, plan.first) == quorum.Denied
}

// awaitMajority waits until r is decided or plan.limit has passed. It returns the
// outcome and, unless that is Won, the votes.
func (l *Locker) awaitMajority(ctx context.Context, r *round, plan pollPlan) (quorum.Outcome, []Vote) {
	l.awaitRound(ctx, r, plan.limit)
	if plan.detectSplit && r.isSplit() {
		l.awaitSplit(ctx, r, plan.limit, plan.previous)
	}
	outcome, votes := r.finish(l.lanes)
	if r.firstDenied {
		outcome = quorum.Refused
	}
	return outcome, votes
}

// pollAll sends r to all nodes and waits up to NodeTimeout for its outcome.
func (l *Locker) pollAll(ctx context.Context, r *round) (quorum.Outcome, []Vote) {
	r.send(l.lanes)
	l.awaitRound(ctx, r, l.nodeTimeout)
	return r.finish(l.lanes)
}

// pollFirst sends r to node first, and then to the other nodes if that node
// grants or is slow. It returns the first node's vote.
func (l *Locker) pollFirst(ctx context.Context, r *round, first int) quorum.Vote {
	answered := make(chan struct{})
	r.onReply(func(int, Reply) { close(answered) })
	r.sendOne(l.lanes, first)
	timer := l.clock.NewTimer(min(l.nodeTimeout, firstTimeout))
	select {
	case <-answered:
	case <-timer.C():
	case <-ctx.Done():
	case <-l.closing:
	}
	timer.Stop()
	r.probeTime = l.clock.Now().Lower(r.start)
	r.onReply(nil)
	vote := r.vote(first)
	for i := range l.lanes {
		switch {
		case i == first:
		case vote == quorum.Granted, vote == quorum.Pending:
			r.sendOne(l.lanes, i)
		default:
			r.Deliver(i, &Reply{Vote: quorum.Unsent, Err: errNotAsked}, r.start)
		}
	}
	return vote
}

// enoughVoted reports whether a majority of nodes voted or was deliberately
// skipped. If not, the attempt failed because of an outage, which querying a
// single node would not reveal.
func enoughVoted(votes []Vote) bool {
	voting := 0
	for _, v := range votes {
		if v.Vote == quorum.Granted || v.Vote == quorum.Denied || v.Err == errNotAsked {
			voting++
		}
	}
	return voting >= quorum.Majority(len(votes))
}
