package redlock

import (
	"context"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/redlock/internal/round"
	"github.com/quorumlock/quorumlock/redlock/internal/turn"
)

// tryOptions are the parameters of tryNow.
type tryOptions struct {
	limit      time.Duration // includes waiting for the tries of other goroutines
	retrySplit bool          // if false, the caller handles a split vote
	previous   *AttemptError // the failure that the caller is retrying, or nil
}

// tryNow tries to acquire key without entering the queue. Only one goroutine at a
// time queries the nodes for an exclusive lease on a key, and it shares its result with
// the others.
func (l *Locker) tryNow(ctx context.Context, key string, now clock.Instant, o tryOptions) (lease *Lease, failure *AttemptError) {
	if failure := l.beginAcquire(ctx, key); failure != nil {
		return nil, failure
	}
	defer l.endCall()
	if l.shared {
		if l.queue.IsHeld(key, now) {
			return nil, heldLocally.clone()
		}
		return l.tryWithin(ctx, key, o.limit, o)
	}
	limit, shared, ok := l.beginTry(ctx, key, now, o.limit)
	if !ok {
		return nil, shared
	}
	defer func() {
		l.endTry(key, lease, failure)
		if failure != nil {
			failure = failure.orPrevious(shared)
		}
	}()
	return l.tryWithin(ctx, key, limit, o)
}

// tryWithin makes an attempt on key, and repeats it after split votes for up to limit.
func (l *Locker) tryWithin(ctx context.Context, key string, limit time.Duration, o tryOptions) (lease *Lease, failure *AttemptError) {
	r := retrier{locker: l, begun: l.clock.Now(), limit: limit, previous: o.previous}
	for start := r.begun; ; start = l.clock.Now() {
		plan := attemptPlan{timeout: r.timeLeft(start), first: turn.AllNodes, goal: round.HeldOrSplit, previous: r.previous}
		if lease, failure = l.attempt(ctx, key, start, plan); failure == nil {
			lease.attempts += r.failures
			return l.registerLease(lease)
		}
		if o.retrySplit {
			if failure = r.backOff(ctx, failure, failure.split, l.clock.Now().Lower(start)); failure == nil {
				continue
			}
			failure.split = false // retrying did not help, so others may share the failure
		}
		failure.timeout = limit
		return nil, failure
	}
}

// beginTry waits until no other goroutine is trying for key, for at most total.
//
// If ok is true, the caller may query the nodes for up to limit and must then
// call endTry. shared is the failure of another goroutine's try during the
// wait, or nil.
//
// If ok is false, the caller must fail with shared. The failure of a try that
// began before this call may be out of date, so it becomes the result only if
// there is no time for another try.
func (l *Locker) beginTry(ctx context.Context, key string, now clock.Instant, total time.Duration) (limit time.Duration, shared *AttemptError, ok bool) {
	limit = total
	var begun clock.Instant
	for earlier := true; ; earlier = false {
		mine, other := l.queue.Begin(key, now, false)
		switch {
		case mine:
			return limit, shared, true
		case other == nil:
			return 0, heldLocally.clone(), false
		}
		if earlier {
			begun = l.clock.Now()
		}
		timer := l.clock.NewTimer(limit)
		defer timer.Stop()
		select {
		case <-other.Over:
		case <-timer.C():
			if shared != nil {
				return 0, shared.clone(), false
			}
			return 0, l.tryTimeoutError(other), false
		case <-ctx.Done():
			return 0, shared.interruptedBy(contextError(ctx)), false
		case <-l.closing:
			return 0, shared.interruptedBy(ErrClosed), false
		}
		now = l.clock.Now()
		limit = total - now.Lower(begun)
		failure, _ := other.Failure.(*AttemptError)
		if failure == nil {
			continue
		}
		hasty := failure.timeout < limit && failure.timedOut()
		if shared = failure.orPrevious(shared); !earlier && !hasty || limit <= 0 {
			return 0, shared.clone(), false
		}
	}
}

// endTry ends the caller's try for key, and passes its result to the goroutines
// that wait for it.
func (l *Locker) endTry(key string, lease *Lease, failure *AttemptError) {
	switch {
	case lease != nil:
		l.queue.End(key, (*holder)(lease), &heldLocally)
	case failure == nil || failure.interrupted || failure.split: // the key may be free
		l.queue.End(key, nil, nil)
	default:
		l.queue.End(key, nil, failure.clone()) // the caller may modify the original
	}
}

// tryTimeoutError returns the failure of a call that timed out while waiting
// for other to finish. If other is a TakeOver or Resume, the key counts as
// held. Otherwise other has a longer NodeTimeout and is still waiting for a
// quorum, so the failure is ErrNoQuorum.
func (l *Locker) tryTimeoutError(other *turn.Try) *AttemptError {
	if other.Resumes {
		return heldLocally.clone()
	}
	failure := newAttemptError(ErrNoQuorum)
	failure.Votes = l.silentVotes()
	return failure
}

// heldLocally is the failure for a key that a lease of the same Locker holds.
// It is shared, so clone it before modifying or returning it.
var heldLocally = AttemptError{causes: []error{ErrHeld}, Local: true}
