// Package expiry computes when a value that several nodes store expires, so that
// Locker.Inspect and the locks command report the same time.
package expiry

import (
	"slices"
	"time"
)

// OfQuorum returns the time until fewer than quorum copies of a value remain, given
// the TTL of each copy. If there are already fewer, it returns the shortest TTL. It
// sorts ttls, which must not be empty.
func OfQuorum(ttls []time.Duration, quorum int) time.Duration {
	slices.Sort(ttls)
	return ttls[max(0, len(ttls)-quorum)]
}
