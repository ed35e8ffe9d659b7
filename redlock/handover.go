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

var errHandedOver = fmt.Errorf("%w: it was handed over", ErrReleased)

// HandOver ends the lease in this process and leaves the lock on the nodes. It
// returns a string for [Locker.TakeOver] that contains the token and the fencing
// token; keep it out of logs. The lock is not renewed until it is taken over, so
// call Extend first if that may take long.
//
// If the lease has ended, the error wraps ErrLost, ErrReleased or ErrClosed.
// HandOver blocks only if the lease's acquire is being resent to a node after a
// reconnect. If that node does not reply within Config.NodeTimeout, HandOver
// gives up the lock and returns ErrLost.
func (l *Lease) HandOver() (token string, err error) {
	if l.isZero() {
		return "", errNoLease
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

var errMayRepeat = fmt.Errorf("%w: a node did not reply to a resent acquire, so the token might work twice", ErrLost)

// awaitResends waits up to NodeTimeout for acquires that were resent after a
// reconnect, and reports whether all have finished. A late one could restore the
// token on a node where TakeOver has already used it.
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
	token, number := parseHandOver(strings.TrimSpace(token))
	if err := checkToken(token); err != nil {
		return nil, err
	}
	if err := l.cfg.checkKey(key); err != nil {
		return nil, err
	}
	begun := l.clock.Now()
	lease, failure := l.tryInherit(ctx, key, Token(token), number, begun, get)
	return l.reportResult(ctx, op, key, begun, lease, failure)
}

// tryInherit calls get once no other goroutine is trying for key out of turn.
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
			if l.watchdog.findLease(token) == nil { // another has come since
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
	if l.watchdog.findLease(token) != nil {
		// Whoever had it here was told that it is lost, and it is about to be undone.
		return nil, newAttemptError(fmt.Errorf("%w: this process had it, and it has ended", ErrLost))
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
	case l.cfg.Fenced && number == 0:
		if cause = l.outcomeError(ctx, quorum.Short); cause == ErrNoQuorum {
			cause = fmt.Errorf("%w that agrees on its fence", ErrNoQuorum)
		}
	case l.hasValidity(start, now):
		return l.newLease(ctx, key, c, number, start, now), nil
	}
	l.markQuarantined(votes, now)
	return nil, &AttemptError{Attempts: 1, Votes: votes, causes: []error{cause}}
}

// readFence is the number that the counters of a quorum are at that has extended the lease. To
// a node that has the key, acquiring it again with its token is a question for the counter.
// Nodes that have not are not asked: they would set it, and count on. A counter may be above
// the fence where somebody else had the key for a moment, or where the node got the key back:
// after that has happened to a majority, only who handed the lease over knows its fence.
func (l *Locker) readFence(ctx context.Context, extended *round, op Op) fence.Token {
	r := l.newRound(op, extended.start)
	r.until = allVoted
	for i := range l.lanes {
		if extended.vote(i) == quorum.Granted {
			r.sendOne(l.lanes, i)
		} else {
			r.Answer(i, &Reply{Vote: quorum.Unsent, Err: errNotExtended}, r.start)
		}
	}
	l.awaitRound(ctx, r, 2*l.nodeTimeout) // as much as is left, and that again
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

var errNotExtended = errors.New("not asked for the fence, since it had not extended the lease")

// newInheritedRound stands for the acquire of a lease that this process has not made: any
// node may have the key, for as long as another process may have asked for.
func (l *Locker) newInheritedRound(key string, token Token) *acquireRound {
	start := l.clock.Now()
	acquire := l.newAcquireRound(key, token, l.cfg.MaxTTL, start)
	for i, lane := range l.lanes {
		lane.Adopt(&acquire.calls[i], start)
	}
	return acquire
}
