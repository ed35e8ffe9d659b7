package submit

import (
	"context"
	"time"
)

// clickHold is the time between two clicks of a double click, with room for a slow network.
const clickHold = time.Second

// HoldLease holds lease for as long as duplicates must be rejected. Call done when the handler
// finishes. remembered says that another guard will recognize a second click, and can answer it better.
func (g *Gate) HoldLease(ctx context.Context, lease Lease) (done func(remembered bool)) {
	// Releasing in the background is safe at shutdown: the locker's Close waits for every lease.
	release := func() { lease.Release(ctx) }
	admitted := time.Now()
	stopRenewal := func() bool { return false }
	switch {
	case g.Automatic:
		// Renewing the lease of a quick handler would inflate Retry-After.
		stopRenewal = time.AfterFunc(clickHold, lease.KeepAlive).Stop
	case g.Window:
		time.AfterFunc(g.TTL, release) // even if the handler is still running
		return func(bool) {}
	case g.Renew:
		lease.KeepAlive()
	}
	return func(remembered bool) {
		stopRenewal()
		if left := g.minHold(remembered) - time.Since(admitted); left > 0 {
			time.AfterFunc(left, release)
		} else if _, local := lease.(*localLease); local {
			release()
		} else {
			go release()
		}
	}
}

// minHold returns how long after its admission a request keeps its lock, even if its handler has finished.
func (g *Gate) minHold(remembered bool) time.Duration {
	switch {
	case g.Window:
		return g.TTL
	case g.Automatic && !remembered:
		return clickHold
	}
	return 0
}

// RetryAfter returns how long a duplicate should wait, if the lease that it met may expire at until.
func (g *Gate) RetryAfter(until time.Time) time.Duration {
	left := time.Until(until) - g.Margin
	inClickHold := g.minHold(false) == clickHold && left > g.TTL-clickHold
	if inClickHold { // a quick handler's lease is released long before it would expire
		return clickHold
	}
	return max(time.Second, left)
}
