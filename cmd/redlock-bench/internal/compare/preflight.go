package compare

import (
	"context"
	"errors"

	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/cluster"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/load"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/peer"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/preflight"
	"github.com/quorumlock/quorumlock/redlock"
)

// checkNodes runs the preflight check, on temporary servers unless the user supplied URLs.
func (c contest) checkNodes(ctx context.Context) (preflight.Result, error) {
	on, err := cluster.Start(ctx, c.nodes, false)
	if err != nil {
		return preflight.Result{}, err
	}
	checked, err := c.checkCluster(ctx, on)
	return checked, errors.Join(err, on.Close())
}

// checkCluster runs the preflight check on running nodes.
func (c contest) checkCluster(ctx context.Context, on *cluster.Cluster) (preflight.Result, error) {
	plan := c.requirements(on)
	on.AllowUnidentified = c.allowUnidentified || plan.Config.BestEffort
	return plan.Check(ctx, on)
}

// requirements returns what the planned measurements need from the nodes.
func (s compareSettings) requirements(on *cluster.Cluster) preflight.Plan {
	p := preflight.Plan{Nodes: s.nodes, Comparison: true}
	site := s.site(on, load.NewKeyPrefix(s.nodes))
	var hasQuorumlock, hasFair bool
	for _, step := range s.plan() {
		lock, _ := peer.Named(step.who)
		p.Commands = append(p.Commands, lock.Commands...)
		hasQuorumlock = hasQuorumlock || lock.IsQuorumlock()
		hasFair = hasFair || lock.Name == peer.FairName
	}
	if !hasQuorumlock { // like BestEffort, the other libraries accept any master
		p.Config = redlock.Config{KeyPrefix: site.Prefix, BestEffort: true}
		p.OnlyPeers = true
		return p
	}
	p.Config = site.QuorumConfig()
	p.Config.Fair = hasFair
	return p
}
