package stored

import (
	"slices"
	"time"
)

// QuorumTTL returns the time until fewer than quorum copies of a value remain, given
// the TTL of each copy. If there are already fewer, it returns the shortest TTL. It
// sorts ttls, which must not be empty. Locker.Inspect and the locks command both report it.
func QuorumTTL(ttls []time.Duration, quorum int) time.Duration {
	slices.Sort(ttls)
	return ttls[max(0, len(ttls)-quorum)]
}
