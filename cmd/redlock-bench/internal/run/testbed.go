package run

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/cluster"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/load"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/peer"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/preflight"
	"github.com/quorumlock/quorumlock/internal/cli"
	"github.com/quorumlock/quorumlock/internal/harness/nodes"
	"github.com/quorumlock/quorumlock/redlock"
)

// A testbed holds the nodes and lockers of a session.
type testbed struct {
	*cluster.Cluster
	prefix      string           // the session's key prefix
	checked     preflight.Result // the result of checking the nodes before the load
	lockers     []peer.Locker    // the lockers under test; with -busy, the last one holds the busy key
	quarantines *quarantineFeed  // passes the lockers' reports of quarantined nodes to the timeline
}

// prepare configures the cluster, adds any proxies and runs the preflight check. It returns the
// state of the nodes, or an error if the session cannot run on them.
func (s session) prepare(ctx context.Context, on *testbed) ([]cluster.NodeState, error) {
	c := on.Cluster
	assumedDurable := c.Durable && !s.isDrill() && !s.bestEffort
	c.Durable = s.durable || assumedDurable
	c.AllowUnidentified = s.allowUnidentified || s.bestEffort
	if s.proxied() {
		if err := c.AddProxies(s.rtt); err != nil {
			return nil, err
		}
	}
	var err error
	if on.checked, err = s.checkNodes(ctx, c, on.prefix); err != nil {
		return nil, err
	}
	if s.flushes() {
		if err := checkFlushable(ctx, c); err != nil {
			return nil, err
		}
	}
	return on.checked.Nodes, nil
}

// checkNodes checks that the lockers of the session can get a quorum on c.
func (s settings) checkNodes(ctx context.Context, c *cluster.Cluster, prefix string) (preflight.Result, error) {
	result, err := preflight.Plan{Nodes: s.nodes, Config: s.lockerConfig(c, prefix)}.Check(ctx, c)
	return result, s.suggestBestEffort(err)
}

// connect adds the lockers to on, and waits for a quorum if necessary. The caller must close
// the lockers, even if there is an error.
func (s session) connect(ctx context.Context, on *testbed) (err error) {
	cfg := s.lockerConfig(on.Cluster, on.prefix)
	if s.strict && s.nodes.Kind != cli.KindRemote {
		if err := s.initNodes(ctx, on, cfg); err != nil {
			return err
		}
	}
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
	if err := s.awaitQuorum(ctx, *on); err != nil {
		return err
	}
	return on.checkRelease(ctx)
}

// initNodes writes the marker keys of -strict, so that the nodes vote at once, and checks them again.
// That is safe even on Compose nodes, because no lock was ever held under the session's prefix.
func (s settings) initNodes(ctx context.Context, on *testbed, cfg redlock.Config) error {
	all, err := redlock.ParseNodes(on.URLs...)
	if err != nil {
		return err
	}
	if err := redlock.Init(ctx, all, cfg); err != nil {
		return err
	}
	on.checked, err = s.checkNodes(ctx, on.Cluster, cfg.KeyPrefix)
	return err
}

// errNoLoad marks the error of a session whose nodes passed the check, but failed before
// the load. Such a session still has a report.
var errNoLoad = errors.New("the load did not start")

// awaitQuorum counts down the quarantine if no majority can vote, and then waits until every locker
// has acquired a lock. A run without -strict that already has a quorum skips both.
func (s session) awaitQuorum(ctx context.Context, on testbed) error {
	if on.checked.HasQuorum && !s.isDrill() && !s.strict {
		return nil // a run's timeline shows any remaining failure
	}
	if !on.checked.HasQuorum {
		why := "because they may have restarted and lost locks"
		if s.strict {
			why = "after they get the marker key of this run's prefix"
		}
		fmt.Fprintf(s.text, "\nwaiting for a quorum: nodes cannot vote for %v %s\n", on.checked.Quarantine, why)
		if err := preflight.CountDown(ctx, s.text, on.checked.Quarantine); err != nil {
			return err
		}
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
	awaitsMarkers := s.strict && s.nodes.Kind == cli.KindRemote
	if s.isDrill() || awaitsMarkers {
		return s.ttl // keeps the quarantine of restarted nodes and new markers short
	}
	return max(s.ttl, 30*time.Second)
}

// lockerConfig returns the Config of the session's lockers, whose keys start with prefix.
func (s settings) lockerConfig(c *cluster.Cluster, prefix string) redlock.Config {
	return redlock.Config{
		TTL: s.ttl, MaxTTL: s.maxTTL(), NodeTimeout: s.nodeTimeout, Fenced: s.fenced, Strict: s.strict, Fair: s.fair,
		FenceTTL:     max(10*s.maxTTL(), time.Minute), // the minimum allowed; counters are not needed after the run
		DurableNodes: c.Durable,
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
