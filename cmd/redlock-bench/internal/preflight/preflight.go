// Package preflight checks the nodes before a benchmark, with the audit that the doctor command
// uses. It decides whether to measure, to wait for a quarantine, or to stop.
//
// An inspection scans a node for its version and the run's keys. The audit (redlock.Audit) then finds out whether
// the node can vote, that is, count toward a quorum. A fault is a problem with a node's setup. It is an obstacle if
// the benchmark cannot use the node, and a warning otherwise. To grant is to add rules to the ACL of a node's user.
package preflight

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/cluster"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock"
)

// A Plan describes the benchmark that the nodes have to serve.
type Plan struct {
	Nodes  cli.NodeSet    // the nodes as the user chose them: their kind, URLs and certificates
	Config redlock.Config // the configuration of the lockers under test

	// Comparison is set for the compare command, which cannot wait for a quarantine. A permission that
	// only some libraries need does not stop a comparison, because the others can still be measured.
	Comparison bool
	OnlyPeers  bool // quorumlock is not among the compared libraries

	// Commands lists further commands that the compared libraries send, in ACL notation.
	Commands []string
}

// A Result describes nodes on which a benchmark can run.
type Result struct {
	Nodes      []cluster.NodeState // the inspection of each node
	Warnings   []string            // faults that do not prevent a quorum
	HasQuorum  bool                // a majority can vote now
	Quarantine time.Duration       // time until the last quarantine ends, rounded up to whole seconds
}

// PrintWarnings writes r.Warnings to w.
func (r Result) PrintWarnings(w io.Writer) {
	for _, warning := range r.Warnings {
		fmt.Fprintf(w, "\nwarning: %s\n", warning)
	}
}

// Check examines the nodes of c as they will be after [cluster.Cluster.Mark], and deletes the markers
// that it writes for that. If waiting would not give a quorum, the error names each node's fault and
// its fix.
func (p Plan) Check(ctx context.Context, c *cluster.Cluster) (Result, error) {
	found := c.Inspect(ctx, p.Config.KeyPrefix)
	if ctx.Err() != nil {
		return Result{}, interruption(ctx)
	}
	if err := cluster.CheckUsable(found); err != nil {
		return Result{}, err
	}
	unmarked := c.Mark(ctx, p.Config, cluster.Unreachable(found))
	report, err := p.audit(ctx, c, found)
	if err := errors.Join(append(c.DeleteMarkers(ctx, p.Config, unmarked), err)...); err != nil {
		return Result{}, err
	}
	listed := cli.ListNodes(c.URLs)
	nodes := make([]node, len(listed))
	cli.FanOut(len(nodes), func(i int) error {
		nodes[i] = newNode(listed[i], found[i], report, i)
		if nodes[i].audit.Facts != nil {
			nodes[i].denied = p.findDenied(ctx, c, nodes[i])
		}
		return nil
	})
	if ctx.Err() != nil {
		return Result{}, interruption(ctx)
	}
	result, err := p.judge(nodes)
	if err == nil && p.Nodes.Kind == cli.KindRemote {
		result.Warnings = append(result.Warnings, findSetWarnings(report)...)
	}
	return result, err
}

// findSetWarnings returns the audit's warnings about the set of nodes as a whole. A missing quorum
// is not among them: the benchmark waits for it, or stops.
func findSetWarnings(report *redlock.Report) (warnings []string) {
	for _, f := range report.Findings {
		if f.Node == "" && f.Severity == redlock.Warning {
			warnings = append(warnings, reword(f.Text).Error())
		}
	}
	return warnings
}

// auditTries is the largest number of audits. One may not be enough, because a node that passed its
// inspection can miss the audit's short timeout.
const auditTries = 3

// audit audits the nodes of c, and tries again if it misses a node whose inspection in found succeeded.
func (p Plan) audit(ctx context.Context, c *cluster.Cluster, found []cluster.NodeState) (*redlock.Report, error) {
	for try := 1; ; try++ {
		nodes, err := c.LockNodes(cluster.Unreachable(found))
		if err != nil {
			return nil, err
		}
		report, err := p.auditOnce(ctx, nodes, c.URLs)
		if ctx.Err() != nil {
			return nil, interruption(ctx)
		}
		if err != nil {
			return nil, err
		}
		complete := slices.EqualFunc(report.Nodes, found, func(n redlock.NodeReport, s cluster.NodeState) bool {
			return n.Facts != nil || s.Err != nil
		})
		if complete || try == auditTries {
			return report, nil
		}
	}
}

// judge returns the result for nodes, or an error if too few of them are usable.
func (p Plan) judge(nodes []node) (Result, error) {
	var r Result
	var obstacles, warnings faultList
	usable, voters := 0, 0
	for _, n := range nodes {
		r.Nodes = append(r.Nodes, n.state)
		if faults := p.findObstacles(n, nodes); len(faults) > 0 {
			obstacles.add(n.String(), faults)
			continue
		}
		usable++
		if n.audit.QuarantinedS == 0 {
			voters++
		}
		r.Quarantine = max(r.Quarantine, time.Duration(math.Ceil(n.audit.QuarantinedS))*time.Second)
		if p.Nodes.Kind == cli.KindRemote { // warn only about nodes that the user configured
			warnings.add(n.String(), p.findWarnings(n))
		}
	}
	need := quorum.Majority(len(nodes))
	if usable < need {
		summary := fmt.Errorf("no quorum: %d of %d nodes usable, need %d", usable, len(nodes), need)
		return Result{}, errors.Join(summary, errors.Join(obstacles.errors()...))
	}
	r.HasQuorum = voters >= need
	for _, err := range slices.Concat(obstacles.errors(), warnings.errors()) {
		r.Warnings = append(r.Warnings, err.Error())
	}
	return r, nil
}

// interruption returns the error for a setup whose context is done.
func interruption(ctx context.Context) error {
	return fmt.Errorf("interrupted during setup: %w", ctx.Err())
}
