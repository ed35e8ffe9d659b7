package redlock

import (
	"context"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/redlock/internal/turn"
)

// However many goroutines of a process try for one key, the nodes are asked once at a
// time: an answer is shared by all who came before it was asked for. What was asked
// earlier says nothing of now, and is waited for, but not shared.

// tryOnce implements TryAcquire. It bypasses the queue.
func (l *Locker) tryOnce(ctx context.Context, key string, now clock.Instant) (*Lease, *AttemptError) {
	return l.tryWithin(ctx, key, now, l.nodeTimeout, l.attemptUntilResolved)
}

// An attemptFunc queries the nodes for key, within limit.
type attemptFunc func(ctx context.Context, key string, limit time.Duration) (*Lease, *AttemptError)

// tryWithoutRetry is like tryOnce, but leaves a split vote to its caller.
func (l *Locker) tryWithoutRetry(ctx context.Context, key string, now clock.Instant, total time.Duration, previous *AttemptError) (*Lease, *AttemptError) {
	return l.tryWithin(ctx, key, now, total, func(ctx context.Context, key string, limit time.Duration) (*Lease, *AttemptError) {
		return l.attemptOnce(ctx, key, l.clock.Now(), limit, previous)
	})
}

// tryWithin tries for key within total, which includes waiting for the tries of
// other goroutines.
func (l *Locker) tryWithin(ctx context.Context, key string, now clock.Instant, total time.Duration, attempt attemptFunc) (*Lease, *AttemptError) {
	limit := total
	var begun clock.Instant
	var before *AttemptError // what another that had begun earlier has come to
	for earlier := true; ; earlier = false {
		mine, other := l.queue.Begin(key, now, false)
		switch {
		case mine:
			lease, failure := l.tryAlone(ctx, key, limit, attempt)
			if failure != nil {
				failure = failure.orPrevious(before)
			}
			return lease, failure
		case other == nil:
			return nil, heldHere.copied()
		}
		if earlier {
			begun = l.clock.Now()
		}
		timer := l.clock.NewTimer(limit)
		defer timer.Stop()
		select {
		case <-other.Over:
		case <-timer.C():
			if before != nil {
				return nil, before.copied()
			}
			return nil, l.late(other)
		case <-ctx.Done():
			return nil, before.interruptedBy(ended(ctx))
		case <-l.closing:
			return nil, before.interruptedBy(ErrClosed)
		}
		now = l.clock.Now()
		limit = total - now.Lower(begun)
		failure, ok := other.Failure.(*AttemptError)
		if !ok {
			continue
		}
		hasty := failure.patience < limit && failure.timedOut()
		if before = failure.orPrevious(before); !earlier && !hasty || limit <= 0 {
			return nil, before.copied()
		}
	}
}

// late is what to make of another's try that has not ended in time: one with a longer
// NodeTimeout has got no quorum yet, and a Resume is of a key that is held.
func (l *Locker) late(other *turn.Try) *AttemptError {
	if other.Resumes {
		return heldHere.copied()
	}
	failure := failed(ErrNoQuorum)
	_, failure.Votes = l.newRound(Op{Kind: OpAcquire}, l.clock.Now()).finish(l.lanes)
	return failure
}

// tryAlone queries the nodes after Queue.Begin, and shares the result through
// Queue.End.
func (l *Locker) tryAlone(ctx context.Context, key string, limit time.Duration, attempt attemptFunc) (lease *Lease, failure *AttemptError) {
	defer func() {
		switch {
		case lease != nil:
			l.queue.End(key, (*holder)(lease), &heldHere)
		case failure == nil || failure.cutShort || failure.split: // which says nothing to others
			l.queue.End(key, nil, nil)
		default:
			l.queue.End(key, nil, failure.copied()) // the caller gets the original, and may change it
		}
	}()
	lease, failure = attempt(ctx, key, limit)
	if failure != nil {
		failure.patience = limit
		return nil, failure
	}
	return l.keep(lease)
}

func (e *AttemptError) copied() *AttemptError {
	c := *e
	c.Votes = slices.Clone(e.Votes)
	return &c
}

// heldHere is why nobody else in this process gets a key.
var heldHere = AttemptError{causes: []error{ErrHeld}, Local: true}
