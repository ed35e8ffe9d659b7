package run

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/cluster"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/peer"
	"github.com/quorumlock/quorumlock/internal/cli"
	"github.com/quorumlock/quorumlock/internal/harness/nodes"
	"github.com/quorumlock/quorumlock/redlock"
)

// A testbed holds the nodes and lockers of a session.
type testbed struct {
	*cluster.Cluster
	lockers     []peer.Locker // with -busy, the last one holds the busy key
	quarantines *quarantineFeed
}

// prepare adapts the nodes to the session, and returns their state. It returns an error if
// the session cannot run on them.
func (s session) prepare(ctx context.Context, on *testbed, prefix string) ([]cluster.NodeState, error) {
	c := on.Cluster
	c.Durable = s.durable || c.Durable && !s.isDrill() && !s.bestEffort
	c.AllowUnidentified = s.allowUnidentified || s.bestEffort
	if s.proxied() {
		if err := c.AddProxies(s.rtt); err != nil {
			return nil, err
		}
	}
	found := c.Inspect(ctx, prefix)
	if ctx.Err() != nil {
		return nil, fmt.Errorf("interrupted during setup: %w", ctx.Err())
	}
	if err := cluster.CheckUsable(found); err != nil {
		return nil, s.suggestBestEffort(err)
	}
	if s.flushes() {
		if err := checkFlushable(ctx, c); err != nil {
			return nil, err
		}
	}
	return found, nil
}

// connect adds the lockers to on, and waits for a quorum if necessary. The caller must close
// the lockers, even if there is an error.
func (s session) connect(ctx context.Context, on *testbed, prefix string) (err error) {
	cfg := s.config(on.Cluster, prefix)
	wait, why := s.quarantine(), "after they start"
	if s.strict {
		why = "after they get the marker key of this run's prefix"
		if wait, err = s.prepareStrict(ctx, on.URLs, cfg); err != nil {
			return err
		}
	}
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
	if s.isDrill() || s.strict {
		if err := s.awaitQuorum(ctx, *on, wait, why); err != nil {
			return err
		}
	}
	return nil
}

// maxTTL returns the value for Config.MaxTTL.
func (s settings) maxTTL() time.Duration {
	if s.isDrill() || s.strict && s.nodes.Kind == cli.KindRemote {
		return s.ttl // keeps the quarantine of restarted nodes and new markers short
	}
	return max(s.ttl, 30*time.Second)
}

func (s settings) config(c *cluster.Cluster, prefix string) redlock.Config {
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

// proxied reports whether the nodes need proxies, either for -rtt or for
// network faults.
func (s settings) proxied() bool {
	return len(s.rtt) > 0 || slices.ContainsFunc(s.plan, func(a nodes.Act) bool { return a.Fault.OnTheWay() })
}
