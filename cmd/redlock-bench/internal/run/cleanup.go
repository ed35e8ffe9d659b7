package run

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/cmd/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/cluster"
	"github.com/quorumlock/quorumlock/quorum"
)

// reconnectTime is how long the lockers get to reach the nodes that a drill has just healed.
const reconnectTime = 2 * time.Second

// cleanupTime returns how long a run waits for its last releases to reach slow nodes. It is well
// below the TTL, because a leaked lock would otherwise expire before the check.
func (s settings) cleanupTime() time.Duration { return min(s.ttl/4, cli.CloseTimeout) }

// overdueAfter returns the remaining TTL below which a lock that is still on a node after a drill
// must have leaked. It returns zero, which disables that test, if there was no act, or if one ended
// within the last TTL and so may have delayed a release.
func (s settings) overdueAfter(faults []reportAct, lengthS float64) time.Duration {
	if len(faults) == 0 || faults[len(faults)-1].DoneS > lengthS-s.ttl.Seconds() {
		return 0
	}
	return s.ttl / 4
}

// awaitCleanup lets the last releases finish: it waits until no node has a lock, limit has passed or
// ctx is done. Otherwise Close would leave a minority's keys to expire, and the check would report
// them. It stops early if a lock's TTL is below overdue, so that the check still sees that leak.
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

// inspectAndTidy scans the nodes for leftover locks, and deletes auxiliary keys such as fence counters.
func (on testbed) inspectAndTidy(ctx context.Context) []cluster.NodeState {
	found := on.Inspect(ctx, on.prefix)
	ctx, cancel := context.WithTimeout(ctx, cli.CloseTimeout)
	defer cancel()
	on.DeleteAuxiliary(ctx, found)
	return found
}

// couldSeeLeak reports whether the final scan, found, was able to detect a leak: whether it would
// show the last lease of some phase, had that not been released. That lease was on a majority, but
// it is unknown on which. Every majority must therefore include a node that was scanned before the
// lease expired, with no fault in between.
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
