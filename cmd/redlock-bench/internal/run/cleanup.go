package run

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/cluster"
	"github.com/quorumlock/quorumlock/internal/cli"
	"github.com/quorumlock/quorumlock/quorum"
)

// reconnectTime is how long the lockers get to reach the nodes that a drill has just healed.
const reconnectTime = 2 * time.Second

// cleanupTime returns how long a run's releases get to reach slow nodes. It is well below the
// TTL, or a leaked lock would expire before the check.
func (s settings) cleanupTime() time.Duration { return min(s.ttl/4, cli.CloseTimeout) }

// overdueAfter returns the remaining TTL below which a lock has leaked at the end of a drill. It
// returns zero after a fault within the last TTL, which may have kept a release from a node.
func (s settings) overdueAfter(faults []reportAct, lengthS float64) time.Duration {
	if len(faults) == 0 || faults[len(faults)-1].DoneS > lengthS-s.ttl.Seconds() {
		return 0
	}
	return s.ttl / 4
}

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

// inspectAndTidy returns the state of the nodes, and deletes the keys that outlive their locks.
func (on testbed) inspectAndTidy(ctx context.Context) []cluster.NodeState {
	found := on.Inspect(ctx, on.prefix)
	ctx, cancel := context.WithTimeout(ctx, cli.CloseTimeout)
	defer cancel()
	on.DeleteAuxiliary(ctx, found)
	return found
}

// couldSeeLeak reports whether found would show the last lease of some phase, had it not been
// released. That lease was on a majority, of which one node must have been scanned before the lease
// expired, with no fault in between.
func (rec *recording) couldSeeLeak(found []cluster.NodeState, faults []reportAct) bool {
	return slices.ContainsFunc(rec.phases, func(p *phase) bool {
		expiry := time.Now().Add(p.last.Until - p.Now())
		blind := 0
		for i, n := range found {
			faulted := slices.ContainsFunc(faults, func(a reportAct) bool {
				return a.DoneS > p.last.Called.Seconds() && slices.Contains(a.Nodes, fmt.Sprint("n", i+1))
			})
			if faulted || n.Err != nil || n.Scanned.After(expiry) {
				blind++
			}
		}
		return blind < quorum.Majority(len(found))
	})
}
