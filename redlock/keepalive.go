package redlock

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/redlock/internal/lane"
)

// maxRenewals limits concurrent renewals to twice what a lane can have in flight.
const maxRenewals = 2 * lane.MaxFlights * lane.MaxFlight

// KeepAlive renews the lease when a third of its TTL is used up, until it is released or
// lost, or Config.MaxHold has passed since it was acquired; then it runs out, and the
// error that says so names MaxHold. A renewal that fails is tried again, as long as the
// lease is held: after a short pause where nodes refuse or cannot be reached, and after a
// tenth of the TTL where a majority does not answer. KeepAlive returns at once, and may be
// called again.
func (l *Lease) KeepAlive() {
	if l.isZero() {
		return
	}
	l.mu.Lock()
	l.kept = true
	l.mu.Unlock()
	l.locker.watchdog.watch(l, l.locker.clock.Now())
}

// renewAfter is when to renew the lease, counted from its start; 0 if it is not
// to be renewed, or is being. l.mu is held.
func (l *Lease) renewAfter(now clock.Instant) time.Duration {
	l.spent = l.spent || l.kept && l.pastMaxHoldLocked(now)
	if !l.kept || l.renewing || l.spent || l.locker.isClosing() {
		return 0
	}
	// Two thirds of a TTL before the end, which an Extend may have put far off;
	// but never at once, however much of a short TTL is the drift's.
	return max(l.span/3, l.span-2*l.locker.ttl/3)
}

// setHoldStart sets the time from which Config.MaxHold counts. The zero Instant
// suspends the limit.
func (l *Lease) setHoldStart(start clock.Instant) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.work = start
}

func (l *Lease) pastMaxHold(now clock.Instant) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.pastMaxHoldLocked(now)
}

// pastMaxHoldLocked reports whether Config.MaxHold is over. l.mu is held.
func (l *Lease) pastMaxHoldLocked(now clock.Instant) bool {
	return l.locker.cfg.MaxHold > 0 && !l.work.IsZero() && now.Upper(l.work) >= l.locker.cfg.MaxHold
}

// expiryError is why the validity has ended: why nothing has lengthened it. What a renewal
// failed with is quoted, not wrapped: to the holder the lease is lost, and that is all.
func (l *Lease) expiryError() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.kept && l.failed != nil:
		return fmt.Errorf("its validity ended, and renewing it had failed: %v", l.failed)
	case l.spent:
		return fmt.Errorf("its validity ended, and it was not renewed any more after Config.MaxHold, %v", l.locker.cfg.MaxHold)
	case l.kept:
		return errors.New("its validity ended before it was renewed: the process was paused or short of processor time, " +
			"the machine was suspended, or its clock was put forward")
	}
	return errors.New("its validity ended")
}

// renew extends the lease, trying again until it succeeds or the lease ends. It
// waits longer for answers than callers do, who wait themselves: where nodes are too
// busy to answer in time, to ask them again would only make them busier, until many
// leases have run out. Between tries it does not pause for long: what was not sent in
// time has lost its place in the queues, and is due before leases that were renewed
// meanwhile.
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
			return // the watchdog queues the lease again, behind the others
		}
	}
}
