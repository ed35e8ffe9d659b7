package redlock

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/redlock/internal/round"
	"github.com/quorumlock/quorumlock/redlock/internal/split"
)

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
	if r.previous != nil && r.previous.Key == failure.Key && splitVotes(failure).HasNewHolder(splitVotes(r.previous)) {
		failure.causes = []error{ErrHeld} // competitors are the cause, even if a minority is down
	}
	now := r.locker.clock.Now()
	delay, ok := split.Retry{
		Votes: splitVotes(failure), Previous: splitVotes(r.previous), Split: failure.split,
		N: r.failures, Took: took, Left: r.timeLeft(now), Limit: r.limit, Now: now.Wall(),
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

// splitVotes returns e's votes as package split needs them, or nil if e is nil.
func splitVotes(e *AttemptError) split.Votes {
	if e == nil {
		return nil
	}
	votes := make(split.Votes, len(e.Votes))
	for i, v := range e.Votes {
		votes[i] = split.Vote{Vote: v.Vote, Holder: v.Holder}
	}
	return votes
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
	return slices.ContainsFunc(e.Votes, func(v Vote) bool { return v.Err == round.ErrSilent })
}
