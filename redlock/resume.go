package redlock

import (
	"context"
	"errors"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/fence"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/round"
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
func (l *Locker) resume(ctx context.Context, key string, token Token, known fence.Token) result {
	claim := l.nodes.Adopt(l.acquireOp(key, token, l.clock.Now()))
	r, start, number, outcome := l.extendInherited(ctx, claim, known, round.Decided)
	if outcome == quorum.Won && l.fenced && number == 0 { // no quorum on the fencing token yet, so wait for all nodes
		r, start, number, outcome = l.extendInherited(ctx, claim, known, round.AllVoted)
	}
	res := l.inheritedLease(ctx, key, r, start, number, outcome)
	switch {
	case res.lease != nil:
		res.lease.resumed = true
	case outcome == quorum.Refused:
		claim.Undo() // delete the key on any nodes that have just extended it
	}
	return res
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

// extendInherited extends another process's lease in a round that begins at start and
// waits for goal. number is the result of inheritedFence.
func (l *Locker) extendInherited(ctx context.Context, claim *round.Claim, known fence.Token, goal round.Goal) (r *round.Round, start clock.Instant, number fence.Token, outcome quorum.Outcome) {
	start = l.clock.Now()
	r = l.nodes.Start(round.Spec{Op: claim.Op(OpExtend, l.ttl), Claim: claim, Start: start, Timeout: l.nodeTimeout, Goal: goal})
	outcome, _ = r.Wait(ctx)
	return r, start, l.inheritedFence(ctx, r, outcome, known), outcome
}

// inheritedFence returns the fencing token of a lease that r has extended or swapped.
// Unless it is known, it is read from the nodes. The result is zero without fencing, if
// r has not won, or if no quorum agrees on a value.
func (l *Locker) inheritedFence(ctx context.Context, r *round.Round, outcome quorum.Outcome, known fence.Token) fence.Token {
	switch {
	case outcome != quorum.Won || !l.fenced:
		return 0
	case known != 0:
		return known
	}
	return r.ReadFence(ctx)
}
