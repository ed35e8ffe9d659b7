package compare

import (
	"context"
	"errors"
	"fmt"

	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/cluster"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/load"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/peer"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/preflight"
	"github.com/quorumlock/quorumlock/redlock"
)

// awaitNodes checks the nodes, and returns their state once none is quarantined. It waits
// even for a minority, so that all libraries use the same servers.
func (c contest) awaitNodes(ctx context.Context) ([]cluster.NodeState, error) {
	on, err := cluster.Start(ctx, c.nodes, false)
	if err != nil {
		return nil, err
	}
	on.AllowUnidentified = c.allowUnidentified
	checked, err := c.requirements(on).Check(ctx, on)
	if err := errors.Join(err, on.Close()); err != nil {
		return nil, err
	}
	checked.PrintWarnings(c.say)
	if checked.Quarantine > 0 {
		fmt.Fprintf(c.say, "waiting: nodes cannot vote for %v because they may have restarted and lost locks\n", checked.Quarantine)
	}
	return checked.Nodes, preflight.CountDown(ctx, c.say, checked.Quarantine)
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
