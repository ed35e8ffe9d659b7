package redlock

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/turn"
)

// When several processes try a free key at once, each may get a minority of the
// nodes. All of them undo their attempts, so the key would have no winner unless
// they retried.

// attemptUntilResolved attempts to acquire key, and retries within limit for as
// long as the vote is split.
func (l *Locker) attemptUntilResolved(ctx context.Context, key string, limit time.Duration) (*Lease, *AttemptError) {
	var previous *AttemptError
	begun := l.clock.Now()
	for n, start := 1, begun; ; n++ {
		left := limit - start.Lower(begun)
		lease, failure := l.attempt(ctx, key, start, left, func(r *round) (quorum.Outcome, []Vote) {
			return l.pollForSplit(ctx, r, left, previous)
		})
		if failure == nil {
			lease.attempts = n
			return lease, nil
		}
		failure.Attempts = n
		if !failure.split || failure.cutShort {
			return nil, failure.orPrevious(previous)
		}
		now := l.clock.Now()
		leads, granted := leadsRetry(failure.Votes)
		delay, ok := turn.Retry{
			N: n - 1, Took: now.Lower(start), Left: limit - now.Lower(begun), Limit: limit, Leads: leads,
			// The seed differs between competitors, and is reproducible under a simulated clock.
			Seed: uint64(now.Wall().UnixNano())<<maxNodes | granted,
		}.Delay()
		if previous = failure.orPrevious(previous); !ok {
			return nil, previous
		}
		if err := l.pause(ctx, delay); err != nil {
			return nil, previous.interruptedBy(err)
		}
		if start = l.clock.Now(); start.Lower(begun) >= limit { // the process was paused
			return nil, previous
		}
	}
}

// pollForSplit sends r to all nodes and waits, at most for limit, until it can
// tell a won or held key from a split vote. previous is the failure of the
// call's previous attempt, or nil.
func (l *Locker) pollForSplit(ctx context.Context, r *round, limit time.Duration, previous *AttemptError) (quorum.Outcome, []Vote) {
	r.until = majorityVoted
	r.send(l.lanes)
	l.wait(ctx, r, limit)
	if r.split() {
		// The remaining nodes may be hung, so wait only briefly and leave time for a
		// retry. If the last retry changed nothing, only their votes can help.
		brief := max(2*l.clock.Now().Lower(r.start), l.nodeTimeout/16)
		if brief < limit/4 && (previous == nil || hasNewHolder(r.snapshot(l.lanes), previous.Votes)) {
			limit = brief
		}
		r.setGoal(splitResolved)
		l.wait(ctx, r, limit)
		r.setGoal(decided)
	}
	return r.finish(l.lanes)
}

// hasNewHolder reports whether a node names a holder that it did not name before.
func hasNewHolder(votes, before []Vote) bool {
	return !slices.EqualFunc(votes, before, func(v, b Vote) bool { return v.Holder == "" || v.Holder == b.Holder })
}

// leadsRetry reports whether the first node that voted granted the attempt,
// which is true for one competitor. It also returns the granting nodes as a bit set.
func leadsRetry(votes []Vote) (leads bool, granted uint64) {
	for i, v := range slices.Backward(votes) {
		switch v.Vote {
		case quorum.Granted:
			leads, granted = true, granted|1<<i
		case quorum.Denied:
			leads = false
		}
	}
	return leads, granted
}

// orPrevious returns the failure to report for a retry that failed with e. A
// retry has less than NodeTimeout, so missing replies do not prove an outage,
// and the previous failure, if not nil, is reported instead.
func (e *AttemptError) orPrevious(previous *AttemptError) *AttemptError {
	switch {
	case previous == nil:
		return e
	case e.cutShort:
		previous = previous.interruptedBy(e.causes[0])
	case errors.Is(e, ErrNoQuorum) && e.timedOut():
		previous = previous.copied()
	default:
		return e
	}
	previous.Attempts = e.Attempts
	return previous
}

// timedOut reports whether the round ended while it was waiting for a node.
func (e *AttemptError) timedOut() bool {
	return slices.ContainsFunc(e.Votes, func(v Vote) bool { return v.Err == errSilent })
}
