package redlock

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/turn"
)

// When several processes try a free key at once, each may get a minority of the
// nodes. All of them undo their attempts, so the key would have no winner unless
// they retried.

// A retrier paces the attempts of a call that must end within limit.
type retrier struct {
	locker   *Locker
	begun    clock.Instant
	limit    time.Duration
	failures int
	previous *AttemptError // the most informative failure so far
}

func (r *retrier) timeLeft(now clock.Instant) time.Duration { return r.limit - now.Lower(r.begun) }

// backOff handles a failed attempt whose duration was took. If retry is set and
// time remains, it pauses and returns nil. Otherwise it returns the call's
// failure.
func (r *retrier) backOff(ctx context.Context, failure *AttemptError, retry bool, took time.Duration) *AttemptError {
	failure.Attempts += r.failures
	if !retry || failure.interrupted {
		return failure.orPrevious(r.previous)
	}
	if r.previous != nil && r.previous.Key != failure.Key && errors.Is(r.previous, ErrNoQuorum) {
		r.previous = nil // that key has been acquired since, and its failure would hide this one
	}
	if r.previous != nil && r.previous.Key == failure.Key && hasNewHolder(failure.Votes, r.previous) {
		failure.causes = []error{ErrHeld} // competitors are the cause, even if a minority is down
	}
	now := r.locker.clock.Now()
	leads, granted := leadsRetry(failure.Votes, r.previous)
	delay, ok := turn.Retry{
		N: r.failures, Took: took, Left: r.timeLeft(now), Limit: r.limit, Leads: leads || !failure.split,
		// The seed differs between competitors, and is reproducible under a simulated clock.
		Seed: uint64(now.Wall().UnixNano())<<maxNodes | granted,
	}.Delay()
	r.failures++
	if r.previous = failure.orPrevious(r.previous); !ok {
		return r.previous
	}
	if err := r.locker.sleep(ctx, delay); err != nil {
		return r.previous.interruptedBy(err)
	}
	if r.timeLeft(r.locker.clock.Now()) <= 0 { // the process was paused
		return r.previous
	}
	return nil
}

// awaitSplit waits for more votes on a round that is split so far, until limit
// has passed since its start.
func (l *Locker) awaitSplit(ctx context.Context, r *round, limit time.Duration, previous *AttemptError) {
	// The nodes that have not voted may be hung, so wait only briefly and leave
	// time for a retry. But if this is a retry and it found no new holder, only
	// the missing votes can resolve the split, so wait for the full limit.
	brief := max(2*l.clock.Now().Lower(r.start), l.nodeTimeout/16)
	for i, lane := range l.lanes {
		if usual := lane.Latency(); usual < limit && r.vote(i) == quorum.Pending {
			brief = max(brief, 2*usual) // a distant node is not hung
		}
	}
	if brief < limit/2 && (previous == nil || hasNewHolder(r.snapshot(l.lanes), previous)) {
		limit = brief
	}
	r.setGoal(splitResolved)
	l.awaitRound(ctx, r, limit)
	r.setGoal(decided)
}

// namesHolder reports whether one of e's votes names holder. e may be nil.
func (e *AttemptError) namesHolder(holder string) bool {
	return e != nil && slices.ContainsFunc(e.Votes, func(v Vote) bool { return v.Holder == holder })
}

// hasNewHolder reports whether votes name a holder that previous does not.
func hasNewHolder(votes []Vote, previous *AttemptError) bool {
	return slices.ContainsFunc(votes, func(v Vote) bool { return v.Holder != "" && !previous.namesHolder(v.Holder) })
}

// leadsRetry reports whether this caller should retry before its competitors.
// The leader is the caller that got the grant of the lowest-numbered node that
// voted. A node is skipped if its token also appeared in the previous attempt:
// competitors use a new token for each retry, so that token is not theirs.
// leadsRetry also returns the granting nodes as a bit set.
func leadsRetry(votes []Vote, previous *AttemptError) (leads bool, granted uint64) {
	for i, v := range slices.Backward(votes) {
		switch {
		case v.Vote == quorum.Granted:
			leads, granted = true, granted|1<<i
		case v.Vote == quorum.Denied && !previous.namesHolder(v.Holder):
			leads = false
		}
	}
	return leads, granted
}

// orPrevious returns the failure to report for a retry that failed with e. If
// the retry timed out or was interrupted, it prefers previous, unless that is
// nil. A retry gets only part of NodeTimeout, so missing replies do not prove
// an outage.
func (e *AttemptError) orPrevious(previous *AttemptError) *AttemptError {
	switch {
	case previous == nil:
		return e
	case e.interrupted:
		previous = previous.interruptedBy(e.causes[0])
	case errors.Is(e, ErrNoQuorum) && e.timedOut():
		previous = previous.clone()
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
