package redlock

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/fence"
	"github.com/quorumlock/quorumlock/quorum"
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
	l.leaveKey()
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
	for i, lane := range l.locker.lanes {
		for lane.MayRepeat(&l.acquire.grants[i]) {
			if l.locker.clock.Now().Lower(start) >= timeout || l.locker.sleep(context.Background(), timeout/32) != nil {
				return false
			}
		}
	}
	return true
}

// An inheritFunc gets a lease from the token of another process. known is the
// fencing token, or zero if it must be read from the nodes.
type inheritFunc func(ctx context.Context, key string, token Token, known fence.Token) (*Lease, *AttemptError)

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
	lease, failure := l.tryInherit(ctx, key, Token(token), number, begun, get)
	return l.reportResult(ctx, op, key, begun, lease, failure)
}

// tryInherit waits for any other attempt on key that bypasses the Locker's
// queue, such as a TryAcquire, and then calls get.
func (l *Locker) tryInherit(ctx context.Context, key string, token Token, known fence.Token, now clock.Instant, get inheritFunc) (lease *Lease, failure *AttemptError) {
	if failure := l.beginAcquire(ctx, key); failure != nil {
		return nil, failure
	}
	defer l.endCall()
	for {
		mine, other := l.queue.Begin(key, now, true)
		if mine {
			break
		}
		if other == nil {
			if !l.watchdog.isWatching(token) { // a different local lease now holds the key
				return nil, newAttemptError(fmt.Errorf("%w: %w", ErrLost, errNotHeld))
			}
			return nil, heldLocally.clone()
		}
		if err := l.awaitSignal(ctx, other.Over); err != nil {
			return nil, newAttemptError(err)
		}
		now = l.clock.Now()
	}
	defer func() { l.endTry(key, lease, nil) }() // a failure does not show whether key is free
	if l.watchdog.isWatching(token) {
		// This Locker has reported the lease as lost and is about to delete its
		// key.
		return nil, newAttemptError(fmt.Errorf("%w: the lease with this token has already ended in this process", ErrLost))
	}
	if lease, failure = get(ctx, key, token, known); failure != nil {
		return nil, failure
	}
	return l.registerLease(lease)
}

// inheritedLease returns the lease won by a round of TakeOver or Resume that
// began at start, or the reason why there is none.
func (l *Locker) inheritedLease(ctx context.Context, key string, c *acquireRound, start clock.Instant, number fence.Token, outcome quorum.Outcome, votes []Vote) (*Lease, *AttemptError) {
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
		return l.newLease(ctx, key, c, number, start, now), nil
	}
	l.markQuarantined(votes, now)
	return nil, &AttemptError{Attempts: 1, Votes: votes, causes: []error{cause}}
}

// readFence recovers an inherited lease's fencing token from the nodes' fence
// counters. It returns zero if no quorum has the same value.
//
// It reads a counter by repeating the acquire, which changes nothing on a node
// that already holds the token. It skips nodes that did not extend the lease,
// because they would set the key and raise the counter. A counter can exceed
// the fencing token if another client briefly held the key there, or if the key
// was restored. Once that has happened on a majority, only the string from
// HandOver has the correct value.
func (l *Locker) readFence(ctx context.Context, extended *round, op Op) fence.Token {
	r := l.newRound(op, extended.start)
	r.until = allVoted
	for i := range l.lanes {
		if extended.vote(i) == quorum.Granted {
			r.sendOne(l.lanes, i)
		} else {
			r.Deliver(i, &Reply{Vote: quorum.Unsent, Err: errNotExtended}, r.start)
		}
	}
	l.awaitRound(ctx, r, 2*l.nodeTimeout) // counted from the start of the extension
	r.finish(l.lanes)
	at := make(map[fence.Token]int)
	for _, reply := range r.replies() {
		if reply.Vote != quorum.Granted {
			continue
		}
		if at[reply.Fence]++; at[reply.Fence] >= quorum.Majority(len(r.calls)) {
			return reply.Fence
		}
	}
	return 0
}

var errNotExtended = errors.New("fence counter not read because the node did not extend the lease")

// newInheritedRound returns a placeholder for an acquire that another process
// made. It assumes that any node may hold the key for up to MaxTTL.
func (l *Locker) newInheritedRound(key string, token Token) *acquireRound {
	start := l.clock.Now()
	acquire := l.newAcquireRound(key, token, l.cfg.MaxTTL, start)
	for i, lane := range l.lanes {
		lane.Adopt(&acquire.calls[i], start)
	}
	return acquire
}
