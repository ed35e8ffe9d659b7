package redlock

import (
	"context"
	"errors"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/fence"
	"github.com/quorumlock/quorumlock/quorum"
)

// Resume continues a lease on key that another process handed over, or held when
// it died. token is the result of [Lease.HandOver], or string(lease.Token()) of a
// dead process. A majority of nodes must still hold the lock. The lease lasts for
// Config.TTL from now, and keeps its token, fencing token and holder name.
//
// The error wraps ErrLost if a majority no longer holds the lock, ErrHeld if this
// Locker already has the lease, and ErrInvalid for a malformed token. After
// ErrNoQuorum, ErrTooSlow or ctx's error, the lock is intact and Resume may be
// retried.
//
// A resumed lease that has expired never deletes the key, because another process
// may have resumed it since. An original holder that does not call HandOver still
// deletes the key when its own lease ends.
//
// Deprecated: All processes that resume one token hold the lock at the same time,
// with the same fencing token, as happens when a queue delivers a job twice. Use
// [Locker.TakeOver], which accepts a token only once.
func (l *Locker) Resume(ctx context.Context, key, token string) (*Lease, error) {
	return l.inherit(ctx, "resume", key, token, l.resume)
}

// resume makes one attempt to continue the lease that has token. known is its
// fencing token, or zero if unknown.
func (l *Locker) resume(ctx context.Context, key string, token Token, known fence.Token) (lease *Lease, failure *AttemptError) {
	acquire := l.newInheritedRound(key, token)
	start, number, outcome, votes := l.extendInherited(ctx, acquire, known, false)
	if outcome == quorum.Won && l.fenced && number == 0 { // no quorum on the fencing token yet, so wait for all nodes
		start, number, outcome, votes = l.extendInherited(ctx, acquire, known, true)
	}
	lease, failure = l.inheritedLease(ctx, key, acquire, start, number, outcome, votes)
	switch {
	case lease != nil:
		lease.resumed = true
	case outcome == quorum.Refused:
		acquire.undo(l.lanes) // delete the key on any nodes that have just extended it
	}
	return lease, failure
}

// mayBeResumedElsewhere reports whether l came from Resume and has expired. Its
// token may then be another process's, so l must not delete the key.
func (l *Lease) mayBeResumedElsewhere(now clock.Instant) bool {
	if !l.resumed {
		return false
	}
	why := l.endCause()
	return l.isExpired(now) || errors.Is(why, ErrLost) && !errors.Is(why, errNotHeld)
}

// extendInherited extends another process's lease and, if known is zero, reads
// its fencing token. number is zero if no quorum agrees on one. If all is true,
// it waits for every node instead of a quorum.
func (l *Locker) extendInherited(ctx context.Context, acquire *acquireRound, known fence.Token, all bool) (start clock.Instant, number fence.Token, outcome quorum.Outcome, votes []Vote) {
	start = l.clock.Now()
	extended := acquire.deriveRound(l.core, OpExtend, l.ttl, start)
	if all {
		extended.until = allVoted
	}
	outcome, _ = l.pollAll(ctx, extended)
	switch {
	case outcome != quorum.Won || !l.fenced:
	case known != 0:
		number = known
	default:
		number = l.readFence(ctx, extended, acquire.deriveOp(OpAcquire, l.ttl, 0))
	}
	return start, number, outcome, extended.snapshot(l.lanes)
}
