package run

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/cluster"
)

// minCPUPhase is the shortest phase whose load outweighs the cost of asking the servers.
const minCPUPhase = time.Second

// serverLoad is the CPU use of one node during a phase.
type serverLoad struct {
	Node  string  `json:"node"` // n1 is the first
	Cores float64 `json:"cores"`
}

// readCPU returns the CPU time of each node.
func (on testbed) readCPU(ctx context.Context) []cluster.CPUTime {
	return on.ReadCPU(ctx, on.checked.Nodes, on.prefix)
}

// loadSince returns the CPU use of the nodes during a phase that began at the reading before
// and has just ended. It omits the nodes for which that is unknown.
func (on testbed) loadSince(ctx context.Context, before []cluster.CPUTime, length time.Duration) (loads []serverLoad) {
	if length < minCPUPhase {
		return nil
	}
	for i, now := range on.readCPU(ctx) {
		if used, known := now.Since(before[i]); known {
			loads = append(loads, serverLoad{fmt.Sprint("n", i+1), used.Seconds() / length.Seconds()})
		}
	}
	return loads
}

// ServerShares formats p.ServerCPU, as in "n1 15.2%, n2 14.8%".
func (p reportPhase) ServerShares() string {
	var shares []string
	for _, l := range p.ServerCPU {
		shares = append(shares, fmt.Sprintf("%s %.1f%%", l.Node, 100*l.Cores))
	}
	return strings.Join(shares, ", ")
}
