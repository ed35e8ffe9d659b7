package redlock

import (
	"context"
	"errors"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/lane"
	"github.com/quorumlock/quorumlock/redlock/internal/protocol"
)

// Extend makes the lease last for ttl from now, if that is later than its end
// now; it never shortens it. It asks all nodes and needs a majority that still
// holds the lease and is not in quarantine. If there is one, nodes that have no such
// key are given it back afterwards.
//
// With nil, the validity counts from this call. With ErrNoQuorum, ErrTooSlow or
// ctx's error the lease is as it was, and may be extended again. ErrLost means
// that it has ended, ErrReleased that it had been released, ErrInvalid that ttl
// is not a whole millisecond or more, or above Config.MaxTTL.
func (l *Lease) Extend(ctx context.Context, ttl time.Duration) error {
	if l.isZero() {
		return errNoLease
	}
	if err := l.locker.cfg.checkTTL("ttl", ttl); err != nil {
		return err
	}
	if !l.locker.beginLeaseCall() {
		return l.opError("extend", l.locker.clock.Now(), nil, ErrClosed)
	}
	defer l.locker.endCall()
	return l.extend(ctx, ttl, false)
}

// errNotHeld is how a lease is lost before its validity has ended.
var errNotHeld = errors.New("a majority of nodes no longer holds it")

func (l *Lease) extend(ctx context.Context, ttl time.Duration, renewal bool) error {
	start := l.locker.clock.Now()
	patience := l.locker.nodeTimeout
	if renewal {
		patience = max(patience, ttl/10)
	}
	err := l.tryExtend(ctx, start, ttl, patience)
	if renewal {
		l.mu.Lock()
		l.failed = err
		l.mu.Unlock()
	}
	l.locker.trace.extended(ctx, l, renewal, err)
	return err
}

func (l *Lease) tryExtend(ctx context.Context, start clock.Instant, ttl, patience time.Duration) error {
	if l.checkExpiry(start) == 0 {
		return l.opError("extend", start, nil, l.endCause())
	}
	if ctx.Err() != nil {
		return l.opError("extend", start, nil, contextError(ctx))
	}
	r := l.acquire.deriveRound(l.locker.core, OpExtend, ttl, start)
	held := l.Context() // nothing is extended once the lease has ended
	r.send(l.locker.lanes)
	l.locker.awaitRoundOrStop(r, patience, false, ctx.Done(), held.Done())
	outcome, votes := r.finish(l.locker.lanes)

	now := l.locker.clock.Now()
	switch {
	case outcome == quorum.Refused:
		l.markLost(now, errNotHeld, callNow)
	case outcome != quorum.Won:
	case protocol.Validity(ttl, now.Upper(start), l.locker.cfg.Drift) > 0 && l.extendValidity(start, ttl, now):
		l.restoreMissingKeys(r, ttl)
		return nil
	default:
		votes = r.snapshot(l.locker.lanes)
	}
	if l.checkExpiry(now) == 0 {
		return l.opError("extend", start, votes, l.endCause())
	}
	return l.opError("extend", start, votes, l.locker.outcomeError(ctx, outcome)) // ErrTooSlow for one that was won
}

// extendValidity moves the end of the validity to ttl from start, less the drift,
// if that is later, and reports false if the lease has ended.
func (l *Lease) extendValidity(start clock.Instant, ttl time.Duration, now clock.Instant) bool {
	span := protocol.Validity(ttl, 0, l.locker.cfg.Drift)
	l.mu.Lock()
	held := l.ended == nil && l.validityLeft(now) > protocol.Notice(l.locker.ttl)
	if held && span-now.Upper(start) > l.validityLeft(now) {
		l.start, l.span = start, span
		l.promised = max(l.promised, start.Lower(l.won)+span)
	}
	l.mu.Unlock()
	if !held {
		l.checkExpiry(now)
		return false
	}
	l.locker.watchdog.watch(l, now)
	return true
}

// restoreMissingKeys gives the lease's key back to the nodes that had none in a round of
// extensions that a quorum has granted: they have lost it, or were away when it
// was acquired. Otherwise restarts that no lease notices one by one would add up
// to its loss.
//
// They did not count in that round, and do in later ones like any other, so that a
// lease may come to rest on other nodes than it began with. That a quorum has held
// the key all the while does not make this sound: a node that has forgotten whom it
// granted the key must be out of quarantine before it counts.
func (l *Lease) restoreMissingKeys(extended *round, ttl time.Duration) {
	extended.onReply(func(i int, reply Reply) {
		if reply.Holder == "" && (reply.Vote == quorum.Denied || reply.Nothing) { // in quarantine that is no vote
			l.restoreKey(i, ttl)
		}
	})
}

// restoreKey has node i set the key anew, if the lease is held.
func (l *Lease) restoreKey(i int, ttl time.Duration) {
	node := l.locker.lanes[i]
	op := l.acquire.deriveOp(OpAcquire, ttl, l.fence)
	now := l.locker.clock.Now()
	l.mu.Lock()
	queued := l.ended == nil && l.validityLeft(now) > protocol.Notice(l.locker.ttl) && node.Restore(&lane.Call{Op: &op, Grant: &l.acquire.grants[i]}, now)
	l.mu.Unlock()
	if queued && l.fence != 0 {
		// The node's own clock may have kept its counter below the fence.
		op := l.acquire.deriveOp(OpStamp, 0, l.fence)
		node.Submit(&lane.Call{Op: &op}, now)
	}
}
