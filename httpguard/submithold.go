package httpguard

import (
	"context"
	"sync"
	"time"
)

// holdLease holds lease for as long as duplicates must be rejected. Call done when the handler finishes.
func (s *submitOnce) holdLease(ctx context.Context, lease Lease) (done func()) {
	// Releasing in the background is safe at shutdown: the locker's Close waits for every lease.
	release := func() { lease.Release(ctx) }
	windowEnd := time.Now().Add(s.TTL)
	done = func() {
		if left := time.Until(windowEnd); s.Window && left > 0 {
			time.AfterFunc(left, release)
		} else if _, local := lease.(*localLease); local {
			release()
		} else {
			go release()
		}
	}
	switch {
	case s.hold > 0:
		return renewUpTo(s.hold, lease, done)
	case s.Window:
		time.AfterFunc(s.TTL, release) // even if the handler is still running
		return func() {}
	case s.Renew:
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
