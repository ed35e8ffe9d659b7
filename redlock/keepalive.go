package redlock

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/redlock/internal/lane"
)

// maxRenewals limits concurrent renewals to twice the number of operations that
// can be in flight to one node.
const maxRenewals = 2 * lane.MaxFlights * lane.MaxFlight

// KeepAlive renews the lease in the background each time a third of its TTL has
// elapsed, or up to a thirtieth of the TTL sooner to share a round trip with the
// renewals of other leases. It returns immediately, and further calls have no effect.
//
// Renewal stops when the lease ends, or when [Config.MaxHold] has passed since
// it was acquired. In the latter case the lease expires with an error that
// mentions MaxHold. A failed renewal is retried while the lease is held: after
// a short pause if nodes return errors or are unreachable, and after a tenth of
// the TTL if a majority does not reply.
func (l *Lease) KeepAlive() {
	if l.isZero() {
		return
	}
	l.mu.Lock()
	l.keepAlive = true
	l.mu.Unlock()
	l.locker.watchdog.watch(l, l.locker.clock.Now())
}

// renewAfter returns when the next renewal is due, relative to l.start. It
// returns zero if renewal is off or in progress. l.mu must be held.
func (l *Lease) renewAfter(now clock.Instant) time.Duration {
	l.maxHoldReached = l.maxHoldReached || l.keepAlive && l.pastMaxHoldLocked(now)
	if !l.keepAlive || l.renewing || l.maxHoldReached || l.locker.isClosing() {
		return 0
	}
	// Renew two thirds of a TTL before the expiry, which Extend may have moved
	// far ahead. The lower bound prevents a busy loop if drift takes most of
	// the TTL.
	return max(l.validity/3, l.validity-2*l.locker.ttl/3)
}

// earlyRenewal returns how much sooner a renewal may start in order to join
// others. after is the result of renewAfter.
func (l *Lease) earlyRenewal(after time.Duration) time.Duration {
	return min(after, l.locker.ttl/3) / 10
}

// setHoldStart sets the time from which Config.MaxHold counts. The zero Instant
// suspends the limit.
func (l *Lease) setHoldStart(start clock.Instant) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.holdStart = start
}

func (l *Lease) pastMaxHold(now clock.Instant) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.pastMaxHoldLocked(now)
}

// pastMaxHoldLocked reports whether Config.MaxHold has elapsed. l.mu must be
// held.
func (l *Lease) pastMaxHoldLocked(now clock.Instant) bool {
	return l.locker.cfg.MaxHold > 0 && !l.holdStart.IsZero() && now.Upper(l.holdStart) >= l.locker.cfg.MaxHold
}

// expiryError returns the reason why the lease expired instead of being
// renewed.
func (l *Lease) expiryError() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.keepAlive && l.renewErr != nil:
		return &renewalError{l.renewErr}
	case l.maxHoldReached:
		return fmt.Errorf("expired because renewal stopped after Config.MaxHold (%v)", l.locker.cfg.MaxHold)
	case l.keepAlive:
		return errors.New("expired before it could be renewed: the process was paused or starved of CPU, " +
			"the machine was suspended, or its clock was set forward")
	}
	return errors.New("expired")
}

// renew extends the lease, retrying until it succeeds or the lease ends.
//
// Each attempt waits for replies for the longer of NodeTimeout and TTL/10,
// whereas Extend waits only for NodeTimeout. Retrying sooner would add load to
// nodes that are already slow, and could make many leases expire.
//
// The pause between attempts is short. An attempt that times out before it is
// sent is removed from the per-node queues, so its retry has to wait behind
// newer renewals that are less urgent.
func (l *Lease) renew() {
	ctx := l.Context()
	defer func() {
		l.mu.Lock()
		l.renewing = false
		l.mu.Unlock()
		l.locker.watchdog.watch(l, l.locker.clock.Now())
	}()
	for ctx.Err() == nil && !l.pastMaxHold(l.locker.clock.Now()) {
		if l.extend(context.WithoutCancel(ctx), l.locker.ttl, true) == nil {
			return
		}
		if clock.Sleep(ctx, l.locker.clock, min(l.locker.nodeTimeout, l.locker.ttl/20)) != nil {
			return
		}
		if l.locker.renewals.hasBacklog() {
			return // let waiting renewals run; the watchdog queues this one again
		}
	}
}
