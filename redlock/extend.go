package redlock

import (
	"context"
	"errors"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/protocol"
)

// Extend makes the lease last for ttl from the time of the call, less the
// allowance for clock drift. It never shortens the lease. It needs a majority
// of nodes that still hold the key and are not quarantined. It restores the
// key in the background on nodes that lack it. It also does so if it finds no
// quorum, unless no node confirms the key or one shows that it was deleted. A
// retry can therefore succeed although the same nodes are still unreachable.
//
// The error wraps
//   - [ErrNoQuorum], [ErrTooSlow] or ctx's error if the lease is unchanged.
//     Extend may be retried.
//   - [ErrLost], [ErrReleased] or [ErrClosed] if the lease has ended.
//   - [ErrInvalid] if ttl is below 1 ms, does not exceed the allowance for
//     clock drift, or is above [Config.MaxTTL].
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

// errNotHeld is the reason for losing a lease that has not expired. The
// simulator matches the word "majority".
var errNotHeld = errors.New("a majority of nodes no longer holds the lock")

func (l *Lease) extend(ctx context.Context, ttl time.Duration, renewal bool) error {
	start := l.locker.clock.Now()
	patience := l.locker.nodeTimeout
	if renewal {
		patience = max(patience, ttl/10)
	}
	err := l.tryExtend(ctx, start, ttl, patience)
	if renewal {
		l.mu.Lock()
		l.renewErr = err
		l.mu.Unlock()
		if errors.Is(err, ErrReleased) || errors.Is(err, ErrClosed) {
			return err // the renewal did not fail: it is no longer needed
		}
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
	held := l.Context() // stop waiting if the lease ends
	survey := l.startExtension(start, ttl, patience, held.Done())
	outcome, votes := survey.round.Wait(ctx)

	now := l.locker.clock.Now()
	switch {
	case outcome == quorum.Refused:
		l.markLost(now, errNotHeld, callNow)
	case outcome != quorum.Won:
	case protocol.Validity(ttl, now.Upper(start), l.locker.cfg.Drift) > 0 && l.extendValidity(start, ttl, now):
		survey.restoreMissingKeys()
		return nil
	default:
		votes = survey.round.Votes()
	}
	if l.checkExpiry(now) == 0 {
		return l.opError("extend", start, votes, l.endCause())
	}
	// The next quorum may need the nodes that lack the key.
	survey.restoreMissingKeys()
	return l.opError("extend", start, votes, l.locker.outcomeError(ctx, outcome)) // ErrTooSlow if the round was won
}

// extendValidity moves the lease's expiry to start plus ttl, less drift, unless
// it is already later. It reports whether the lease is still held.
func (l *Lease) extendValidity(start clock.Instant, ttl time.Duration, now clock.Instant) bool {
	span := protocol.Validity(ttl, 0, l.locker.cfg.Drift)
	l.mu.Lock()
	held := l.ended == nil && l.validityLeft(now) > protocol.Notice(l.locker.ttl)
	if held && span-now.Upper(start) > l.validityLeft(now) {
		l.start, l.validity = start, span
		l.promised = max(l.promised, start.Lower(l.acquiredAt)+span)
	}
	l.mu.Unlock()
	if !held {
		l.checkExpiry(now)
		return false
	}
	l.locker.watchdog.watch(l, now)
	return true
}
