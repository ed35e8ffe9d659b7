package run

import (
	"context"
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
// if a lock's TTL is below overdue, because that lock could expire before the check.
func (s settings) awaitCleanup(ctx context.Context, on testbed, limit, overdue time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	all := cli.ListNodes(on.URLs)
	found := make([]cluster.NodeState, len(all))
	for ctx.Err() == nil {
		cli.FanOut(len(all), func(i int) error {
			staysDown := on.checked.Nodes[i].Err != nil && !s.isDrill() // a drill may have healed it
			if !staysDown {
				found[i] = on.InspectNode(ctx, all[i], on.prefix)
			}
			if ttl := found[i].ShortestTTL; ttl > 0 && ttl < overdue {
				cancel()
			}
			return nil
		})
		if keys, _ := cluster.Leftovers(found); len(keys) == 0 {
			return
		}
		clock.Sleep(ctx, clock.System{}, 50*time.Millisecond)
	}
}
