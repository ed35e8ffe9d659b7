package protocol

import (
	"time"

	"github.com/quorumlock/quorumlock/clock"
)

// Validity returns how much longer a lease can be relied on: ttl minus elapsed and the drift
// allowance. elapsed must be measured from before the first request was sent, so that every node's
// timer started later. The allowance covers timers that run fast.
func Validity(ttl, elapsed time.Duration, d clock.Drift) time.Duration {
	return ttl - elapsed - d.Over(ttl)
}

// Notice returns how early a lease with the given ttl is treated as expired by default,
// so that the holder is notified before the validity actually ends.
func Notice(ttl time.Duration) time.Duration {
	return min(10*time.Millisecond, ttl/50)
}
