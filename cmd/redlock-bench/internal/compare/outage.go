package compare

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/cmd/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/cluster"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/load"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/peer"
	"github.com/quorumlock/quorumlock/quorum"
)

// outageLimit is how long a comparison waits for failed servers to return. Tests shorten it.
var outageLimit = 15 * time.Second

// probeInterval is the pause between probes during an outage.
const probeInterval = 500 * time.Millisecond

// health holds an error for each server given by URL, or nil if it is available.
// It is empty for servers that this program starts.
type health []error

// probe checks which servers accept writes. It stores nothing.
func probe(ctx context.Context, set cli.NodeSet) health {
	if set.Kind != cli.KindRemote {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, cluster.ConnectTimeout)
	defer cancel()
	key := load.NewKeyPrefix(set) + "probe"
	errs := cli.FanOut(len(set.URLs), func(i int) error {
		d, err := cluster.NewClient(set.URLs[i], set.Certificates)
		if err != nil {
			return err
		}
		defer d.Close()
		if err := d.SetXX(ctx, key, "", time.Second).Err(); err != nil {
			return fmt.Errorf("node %d is unavailable: %w", i+1, err)
		}
		return nil
	})
	if errs == nil {
		return make(health, len(set.URLs))
	}
	return errs
}

// awaitRecovery waits while a majority of the servers is down, or any server that was up in previous is down. It
// gives up when ctx is done or outageLimit has passed. h is the servers' current health, and it returns the latest.
func (h health) awaitRecovery(ctx context.Context, set cli.NodeSet, previous health) health {
	deadline := time.Now().Add(outageLimit)
	for h.needsRecovery(previous) && ctx.Err() == nil && time.Now().Before(deadline) {
		clock.Sleep(ctx, clock.System{}, probeInterval)
		h = probe(ctx, set)
	}
	return h
}

// needsRecovery reports whether to wait before the next step: a majority is down, or a server has
// failed since previous. Steps that need a failed server are skipped at once, so without the wait,
// a brief failure could skip them all.
func (h health) needsRecovery(previous health) bool {
	justFailed := slices.ContainsFunc(h.down(), func(i int) bool { return previous[i] == nil })
	return justFailed || h.checkQuorum() != nil
}

// down returns the indexes of the unavailable servers.
func (h health) down() (indexes []int) {
	for i, err := range h {
		if err != nil {
			indexes = append(indexes, i)
		}
	}
	return indexes
}

// checkQuorum returns an error unless a majority of the servers is available.
func (h health) checkQuorum() error {
	var causes []string
	for _, i := range h.down() {
		causes = append(causes, h[i].Error())
	}
	up := len(h) - len(causes)
	if len(causes) == 0 || up >= quorum.Majority(len(h)) {
		return nil
	}
	return fmt.Errorf("no quorum (%d of %s): %s", up, cli.Plural(len(h), "node"), strings.Join(causes, "; "))
}

// checkStep returns an error if s needs servers that are unavailable.
func (h health) checkStep(s step) error {
	down := h.down()
	if len(down) == 0 {
		return nil
	}
	if s.Mode == modeLimit && down[0] < s.Nodes {
		return h[down[0]]
	}
	if lock, _ := peer.Named(s.who); lock.Single {
		return h[0]
	}
	return h.checkQuorum()
}

// nodesDown returns the numbers, from 1, of the servers that were unavailable before or after a measurement.
func nodesDown(before, after health) (numbers []int) {
	for i := range before {
		if before[i] != nil || after[i] != nil {
			numbers = append(numbers, i+1)
		}
	}
	return numbers
}

// outageWarnings describes the servers' failures during the comparison.
func (r comparison) outageWarnings() (warnings []string) {
	all := slices.Concat(r.Measurements, r.OtherPool)
	missed := make(map[int]int)
	for _, t := range all {
		for _, node := range t.NodesDown {
			missed[node]++
		}
	}
	taken := cli.Plural(len(all), "measurement")
	for node := 1; node <= r.Settings.Count; node++ {
		if missed[node] > 0 {
			warnings = append(warnings, fmt.Sprintf("Node %d was unavailable in %d of %s, which affects the results.", node, missed[node], taken))
		}
	}
	if r.Stopped != "" {
		warnings = append(warnings, fmt.Sprintf("Stopped after %s, so the results are incomplete: %s.", taken, r.Stopped))
	}
	return warnings
}
