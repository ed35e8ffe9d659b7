package main

import (
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/redlock"
)

// termMargin returns how long before the lease's expiry the command gets SIGTERM; exec uses it as
// Config.Notice. Renewal starts with two thirds of the TTL left, so it has by then failed for a third.
func termMargin(ttl time.Duration) time.Duration { return ttl / 3 }

// killMargin returns how long before the lease's expiry the command gets SIGKILL. The margin allows
// for delays in scheduling this process.
func killMargin(ttl time.Duration) time.Duration { return ttl / 10 }

// A timeLimit tracks when to kill a command so that it does not outlast its lease. Lease.Remaining drops to
// zero early, at termMargin, so a timeLimit remembers the last positive value. It is safe for concurrent use.
type timeLimit struct {
	lease *redlock.Lease // the lease under which the command runs
	ttl   time.Duration  // the lease's TTL, which determines how long before expiry the command is stopped
	clock clock.Clock    // measures elapsed time; must be the Locker's clock

	mu       sync.Mutex    // guards the fields below
	seen     clock.Instant // when the lease's remaining validity was last saved in validity
	validity time.Duration // the lease's remaining validity at the instant seen; zero if its key is gone
}

// newTimeLimit starts tracking when to kill a command so that it does not outlast lease, whose TTL is ttl.
func newTimeLimit(lease *redlock.Lease, ttl time.Duration, c clock.Clock) *timeLimit {
	return &timeLimit{lease: lease, ttl: ttl, clock: c, seen: c.Now(), validity: lease.Remaining()}
}

// left returns the time until the command must be killed, unless the lease is renewed. Call it
// often, so that it sees each renewal.
func (l *timeLimit) left() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	before := l.clock.Now()
	remaining := l.lease.Remaining()
	if remaining > 0 {
		l.seen, l.validity = before, remaining
	}
	elapsed := l.clock.Now().Upper(l.seen)
	if remaining == 0 && l.validity-elapsed > termMargin(l.ttl)+l.ttl/100 {
		l.validity = 0 // the lease ended well before termMargin, so the key is gone: kill at once
	}
	return l.validity - elapsed - killMargin(l.ttl)
}
