package redlock

import (
	"context"
	"fmt"
	"strings"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/fence"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/round"
)

var errHandedOver = fmt.Errorf("%w by HandOver", ErrReleased)

// HandOver ends the lease in this process and leaves the lock on the nodes. It
// returns a string for [Locker.TakeOver] that contains the token and the fencing
// token; keep it out of logs. The lock is not renewed until it is taken over, so
// call Extend first if that may take long.
//
// If the lease has ended, the error wraps ErrLost, ErrReleased or ErrClosed. A
// shared lease stays held, and the error wraps ErrInvalid.
// HandOver blocks only if the lease's acquire is being resent to a node after a
// reconnect. If that node does not reply within Config.NodeTimeout, HandOver
// gives up the lock and returns ErrLost.
func (l *Lease) HandOver() (token string, err error) {
	if l.isZero() {
		return "", errNoLease
	}
	if l.Shared() {
		return "", invalidf("shared lease on %q cannot be handed over: let the other process call AcquireShared", l.key)
	}
	now := l.locker.clock.Now()
	left := l.checkExpiry(now)
	if !l.end(errHandedOver, true) {
		return "", l.opError("hand over", now, nil, l.endCause())
	}
	l.locker.watchdog.remove(l)
	l.claim.Leave()
	if l.awaitResends(now) {
		token = formatHandOver(l.token, l.fence)
	} else {
		l.undo()
		err = l.opError("hand over", now, nil, errMayRepeat)
	}
	l.endTurn(now, true)
	l.locker.trace.released(l.detachedContext(), l, now, left, err)
	return token, err
}

var errMayRepeat = fmt.Errorf("%w: a node did not reply to a resent acquire, so the token could be taken over twice", ErrLost)

// awaitResends waits up to NodeTimeout for acquires that were resent after a
// reconnect, and reports whether all have finished. A late acquire could set
// the old token again on a node where TakeOver has already replaced it.
func (l *Lease) awaitResends(start clock.Instant) bool {
	timeout := l.locker.nodeTimeout
	for i := range l.locker.nodes.Len() {
		for l.claim.MayRepeat(i) {
			if l.locker.clock.Now().Lower(start) >= timeout || l.locker.sleep(context.Background(), timeout/32) != nil {
				return false
			}
		}
	}
	return true
}

// An inheritFunc gets a lease from the token of another process. known is the
// fencing token, or zero if it must be read from the nodes.
type inheritFunc func(ctx context.Context, key string, token Token, known fence.Token) result

// inherit implements the steps that TakeOver and Resume share.
func (l *Locker) inherit(ctx context.Context, op, key, token string, get inheritFunc) (*Lease, error) {
	token, number, err := l.parseInherited(strings.TrimSpace(token))
	if err != nil {
		return nil, err
	}
	if err := l.cfg.checkKey(key); err != nil {
		return nil, err
	}
	begun := l.clock.Now()
	return l.reportResult(ctx, op, key, begun, l.tryInherit(ctx, key, Token(token), number, begun, get))
}

// tryInherit waits for any other attempt on key that bypasses the Locker's
// queue, such as a TryAcquire, and then calls get.
func (l *Locker) tryInherit(ctx context.Context, key string, token Token, known fence.Token, now clock.Instant, get inheritFunc) (res result) {
	if err := l.beginAcquire(ctx, key); err != nil {
		return failedResult(err)
	}
	defer l.endCall()
	for {
		mine, other := l.queue.Begin(key, now, true)
		if mine {
			break
		}
		if other == nil {
			if !l.watchdog.isWatching(token) { // a different local lease now holds the key
				return failedResult(fmt.Errorf("%w: %w", ErrLost, errNotHeld))
			}
			return heldLocallyResult()
		}
		if err := l.awaitSignal(ctx, other.Over); err != nil {
			return failedResult(err)
		}
		now = l.clock.Now()
	}
	defer func() { l.endTry(key, result{lease: res.lease}, 0) }() // a failure does not show whether key is free
	if l.watchdog.isWatching(token) {
		// This Locker has reported the lease as lost and is about to delete its
		// key.
		return failedResult(fmt.Errorf("%w: the lease with this token has already ended in this process", ErrLost))
	}
	return l.registerLease(get(ctx, key, token, known))
}

// inheritedLease returns the lease won by r, a round of TakeOver or Resume that
// began at start, or the reason why there is none.
func (l *Locker) inheritedLease(ctx context.Context, key string, r *round.Round, start clock.Instant, number fence.Token, outcome quorum.Outcome) result {
	now := l.clock.Now()
	cause := l.outcomeError(ctx, outcome)
	switch {
	case outcome == quorum.Refused:
		cause = fmt.Errorf("%w: %w", ErrLost, errNotHeld)
	case outcome != quorum.Won:
	case l.fenced && number == 0:
		if cause = l.outcomeError(ctx, quorum.Short); cause == ErrNoQuorum {
			cause = fmt.Errorf("%w on the fencing token", ErrNoQuorum)
		}
	case l.hasValidity(start, now):
		return result{lease: l.newLease(ctx, key, r.Claim(), number, start, now)}
	}
	votes := l.exportVotes(r.Votes())
	l.markQuarantined(votes, now)
	return result{err: &AttemptError{Attempts: 1, Votes: votes, causes: []error{cause}}}
}
