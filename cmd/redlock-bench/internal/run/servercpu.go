package run

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/cluster"
)

// minCPUPhase is the shortest phase for which the servers' CPU use is reported. In a shorter one,
// the cost of querying the servers could outweigh the load.
const minCPUPhase = time.Second

// serverLoad is the CPU use of one node during a phase.
type serverLoad struct {
	Node  string  `json:"node"`  // n1 is the first
	Cores float64 `json:"cores"` // CPU time divided by the phase's duration
}

// readCPU returns the CPU time of each node.
func (on testbed) readCPU(ctx context.Context) []cluster.CPUTime {
	return on.ReadCPU(ctx, on.checked.Nodes, on.prefix)
}

// loadSince returns the nodes' CPU use during a phase of the given length that has just ended.
// before is the result of readCPU at its start. Nodes whose use is unknown are omitted.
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
