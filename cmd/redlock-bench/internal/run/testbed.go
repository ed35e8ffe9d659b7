package run

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/cluster"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/load"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/peer"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/preflight"
	"github.com/quorumlock/quorumlock/internal/harness/nodes"
	"github.com/quorumlock/quorumlock/redlock"
)

// A testbed holds the nodes and lockers of a session.
type testbed struct {
	*cluster.Cluster
	prefix      string           // the session's key prefix
	checked     preflight.Result // the result of checking the nodes before the load
	unmarked    []int            // indexes of the nodes on which only a locker can have written a marker
	lockers     []peer.Locker    // the lockers under test; with -busy, the last one holds the busy key
	quarantines *quarantineFeed  // passes the lockers' reports of quarantined nodes to the timeline
}

// prepare configures the cluster, adds any proxies and runs the preflight check. It returns the
// state of the nodes, or an error if the session cannot run on them.
func (s session) prepare(ctx context.Context, on *testbed) ([]cluster.NodeState, error) {
	c := on.Cluster
	c.AllowUnidentified = s.allowUnidentified || s.bestEffort
	if s.proxied() {
		if err := c.AddProxies(s.rtt); err != nil {
			return nil, err
		}
	}
	var err error
	plan := preflight.Plan{Nodes: s.nodes, Config: s.lockerConfig(c, on.prefix)}
	if on.checked, err = plan.Check(ctx, c); err != nil {
		return nil, s.suggestBestEffort(err)
	}
	if s.flushes() {
		if err := checkFlushable(ctx, c); err != nil {
			return nil, err
		}
	}
	return on.checked.Nodes, nil
}

// connect marks the nodes, adds the lockers to on, and waits for a quorum if necessary. The caller
// must close the lockers and delete the markers, even if there is an error.
func (s session) connect(ctx context.Context, on *testbed) (err error) {
	cfg := s.lockerConfig(on.Cluster, on.prefix)
	on.unmarked = on.Mark(ctx, cfg, cluster.Unreachable(on.checked.Nodes))
	on.checked.PrintWarnings(s.text)
	if on.quarantines, err = newQuarantineFeed(on.URLs); err != nil {
		return err
	}
	for i := range s.lockers + min(1, s.busy) {
		cfg.Trace = on.quarantines.trace(i)
		l, err := s.open(on.URLs, cfg)
		if err != nil {
			return err
		}
		on.lockers = append(on.lockers, l)
	}
	return s.awaitQuorum(ctx, *on)
}

// errNoLoad marks the error of a session whose nodes passed the check, but failed before
// the load. Such a session still has a report.
var errNoLoad = errors.New("the load did not start")

// awaitQuorum waits out the quarantine if no majority can vote, and then waits until every locker
// has acquired a lock. A run that already has a quorum skips both.
func (s session) awaitQuorum(ctx context.Context, on testbed) error {
	if on.checked.HasQuorum && !s.isDrill() {
		return nil // a run's timeline shows any remaining failure
	}
	if !on.checked.HasQuorum {
		fmt.Fprintf(s.text, "\nwaiting for a quorum: nodes cannot vote for %v\n", on.checked.Quarantine)
		clock.Sleep(ctx, clock.System{}, on.checked.Quarantine) // an interrupt is reported below
	}
	err := load.WarmUp(ctx, on.lockers, warmUpTimeout)
	switch {
	case ctx.Err() != nil:
		return fmt.Errorf("interrupted during setup: %w", ctx.Err())
	case err != nil:
		return fmt.Errorf("%w: %w", errNoLoad, err)
	}
	return nil
}

// maxTTL returns the lockers' Config.MaxTTL, which determines the length of a quarantine.
func (s settings) maxTTL() time.Duration {
	if s.isDrill() {
		return s.ttl // keeps the quarantine of restarted and flushed nodes short
	}
	return max(s.ttl, 30*time.Second)
}

// lockerConfig returns the Config of the session's lockers, whose keys start with prefix.
func (s settings) lockerConfig(c *cluster.Cluster, prefix string) redlock.Config {
	return redlock.Config{
		TTL: s.ttl, MaxTTL: s.maxTTL(), NodeTimeout: s.nodeTimeout, Fenced: s.fenced, Strict: s.strict, Fair: s.fair,
		FenceTTL:     max(10*s.maxTTL(), time.Minute), // the minimum allowed; counters are not needed after the run
		DurableNodes: s.durable,
		Drift:        peer.Drift(c.ClockLead),
		KeyPrefix:    prefix,

		AllowUnidentified: s.allowUnidentified,
		BestEffort:        s.bestEffort,
	}
}

// isDrill reports whether the session injects faults.
func (s settings) isDrill() bool { return len(s.plan) > 0 }

// proxied reports whether the nodes need proxies, either for -rtt or for network faults.
func (s settings) proxied() bool {
	return len(s.rtt) > 0 || slices.ContainsFunc(s.plan, func(a nodes.Act) bool { return a.Fault.OnTheWay() })
}
