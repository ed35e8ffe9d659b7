package compare

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/cluster"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/load"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/peer"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/preflight"
	"github.com/quorumlock/quorumlock/internal/cli"
	"github.com/quorumlock/quorumlock/redlock"
)

// awaitNodes checks the nodes, waits until none is quarantined, and returns their state before the wait.
// It waits even if a majority could vote, so that all libraries use the same servers.
func (c contest) awaitNodes(ctx context.Context) ([]cluster.NodeState, error) {
	checked, err := c.checkNodes(ctx)
	if err != nil {
		return nil, err
	}
	checked.PrintWarnings(c.progress)
	return checked.Nodes, c.countDown(ctx, checked.Quarantine)
}

// maxRestartWaits limits the quarantines that a comparison waits for after its start, so
// that it ends even if servers keep restarting.
const maxRestartWaits = 5

// awaitRestarted waits until no remote node is quarantined, and reports whether it had to. Only
// quorumlock stops using such a node, so measuring during a quarantine would distort the ratios.
func (c contest) awaitRestarted(ctx context.Context) bool {
	if c.nodes.Kind != cli.KindRemote {
		return false
	}
	checked, err := c.checkNodes(ctx)
	if err != nil || checked.Quarantine == 0 { // the next measurement reports a failure
		return false
	}
	return c.countDown(ctx, checked.Quarantine) == nil
}

// checkNodes runs the preflight check, on temporary servers unless the user supplied URLs.
func (c contest) checkNodes(ctx context.Context) (preflight.Result, error) {
	on, err := cluster.Start(ctx, c.nodes, false)
	if err != nil {
		return preflight.Result{}, err
	}
	plan := c.requirements(on)
	on.AllowUnidentified = c.allowUnidentified || plan.Config.BestEffort
	checked, err := plan.Check(ctx, on)
	return checked, errors.Join(err, on.Close())
}

// countDown waits for a quarantine of the given length, and prints why and how much is left.
func (c contest) countDown(ctx context.Context, quarantine time.Duration) error {
	if quarantine > 0 {
		fmt.Fprintf(c.progress, "waiting: nodes cannot vote for %v because they may have restarted and lost locks\n", quarantine)
	}
	return preflight.CountDown(ctx, c.progress, quarantine)
}

// requirements returns what the planned measurements need from the nodes.
func (s compareSettings) requirements(on *cluster.Cluster) preflight.Plan {
	p := preflight.Plan{Nodes: s.nodes, Comparison: true}
	site := s.site(on, load.NewKeyPrefix(s.nodes))
	var hasQuorumlock, hasFair bool
	for _, step := range s.plan() {
		lock, _ := peer.Named(step.who)
		p.Commands = append(p.Commands, lock.Commands...)
		site.TTL = max(site.TTL, step.TTL) // a longer TTL has a longer quarantine
		hasQuorumlock = hasQuorumlock || lock.IsQuorumlock()
		hasFair = hasFair || lock.Name == peer.FairName
	}
	if !hasQuorumlock { // like BestEffort, the other libraries accept any master
		p.Config = redlock.Config{KeyPrefix: site.Prefix, BestEffort: true}
		return p
	}
	p.Config = site.QuorumConfig()
	p.Config.Fair = hasFair
	return p
}
