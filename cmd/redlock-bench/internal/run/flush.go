package run

import (
	"context"
	"fmt"
	"slices"

	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/cluster"
	"github.com/quorumlock/quorumlock/internal/harness/nodes"
)

// flushes reports whether the drill's plan runs FLUSHALL on any node.
func (s settings) flushes() bool {
	return slices.ContainsFunc(s.plan, func(a nodes.Act) bool { return a.Fault == nodes.Flush })
}

// checkFlushable returns an error if a flush could delete keys that the drill did not
// write. Compose nodes keep their data between uses.
func checkFlushable(ctx context.Context, c *cluster.Cluster) error {
	for i, n := range c.Nodes {
		empty, err := n.Admin.IsEmpty(ctx)
		if err != nil {
			return fmt.Errorf("check that n%d is empty: %w", i+1, err)
		}
		if !empty {
			return fmt.Errorf("drill not started: n%d has keys that flush would delete: use -nodes spawn:N, or start with empty nodes", i+1)
		}
	}
	return nil
}
