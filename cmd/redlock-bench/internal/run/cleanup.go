package run

import (
	"context"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/cluster"
	"github.com/quorumlock/quorumlock/internal/cli"
)

// reconnectTime is how long the lockers get to reach the nodes that a drill has just healed.
const reconnectTime = 2 * time.Second

// cleanupTime returns how long a run's releases get to reach slow nodes. It is well below the
// TTL, or a leaked lock would expire before the check.
func (s settings) cleanupTime() time.Duration { return min(s.ttl/4, cli.CloseTimeout) }

// awaitCleanup waits until no node has a lock, limit has passed or ctx is done. Close
// would leave a minority's keys to expire, and the check would report them. It stops early
// if a lock expires within margin, because that expiry would look like a release.
func (on testbed) awaitCleanup(ctx context.Context, limit, margin time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	expiresSoon := func(s cluster.NodeState) bool { return s.ShortestTTL > 0 && s.ShortestTTL < margin }
	for ctx.Err() == nil {
		found := on.Reinspect(ctx, on.prefix, on.checked.Nodes)
		if keys, _ := cluster.Leftovers(found); len(keys) == 0 || slices.ContainsFunc(found, expiresSoon) {
			return
		}
		clock.Sleep(ctx, clock.System{}, 50*time.Millisecond)
	}
}
