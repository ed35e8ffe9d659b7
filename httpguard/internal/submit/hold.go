package submit

import (
	"context"
	"sync"
	"time"
)

// HoldLease holds lease for as long as duplicates must be rejected. Call done when the handler finishes.
func (g *Gate) HoldLease(ctx context.Context, lease Lease) (done func()) {
	// Releasing in the background is safe at shutdown: the locker's Close waits for every lease.
	release := func() { lease.Release(ctx) }
	windowEnd := time.Now().Add(g.TTL)
	done = func() {
		if left := time.Until(windowEnd); g.Window && left > 0 {
			time.AfterFunc(left, release)
		} else if _, local := lease.(*localLease); local {
			release()
		} else {
			go release()
		}
	}
	switch {
	case g.Hold > 0:
		return renewUpTo(g.Hold, lease, done)
	case g.Window:
		time.AfterFunc(g.TTL, release) // even if the handler is still running
		return func() {}
	case g.Renew:
		lease.KeepAlive()
	}
	return done
}

// renewUpTo keeps lease alive until done is called or limit has passed, and then calls release once.
func renewUpTo(limit time.Duration, lease Lease, release func()) (done func()) {
	const renewalDelay = time.Second // renewing in the window of a quick handler would inflate Retry-After
	start := time.AfterFunc(renewalDelay, lease.KeepAlive)
	end := sync.OnceFunc(func() {
		start.Stop()
		release()
	})
	timer := time.AfterFunc(limit, end)
	return func() {
		timer.Stop()
		end()
	}
}
