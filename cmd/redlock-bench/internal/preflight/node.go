package preflight

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/cluster"
	"github.com/quorumlock/quorumlock/redlock"
)

// A node holds what the check has learned about one node.
type node struct {
	cli.Node
	state cluster.NodeState  // the result of the inspection
	audit redlock.NodeReport // this node's part of the audit

	exclusion string   // the finding that keeps the node from voting, unless that is a quarantine; or ""
	risks     []string // the audit's problems and warnings that do not keep the node from voting
	denied    []string // the commands that the benchmark needs and the node's ACL denies
}

// newNode returns node i of report, and sorts its findings by whether they keep it from voting.
func newNode(listed cli.Node, state cluster.NodeState, report *redlock.Report, i int) node {
	n := node{Node: listed, state: state, audit: report.Nodes[i]}
	for _, f := range report.Findings {
		if f.Node != n.audit.Node || f.Severity == redlock.Note || isCoveredByGrantAdvice(f) {
			continue
		}
		switch {
		case n.audit.Votes || !strings.HasPrefix(f.Text, n.audit.WhyNot):
			n.risks = append(n.risks, f.Text)
		case n.audit.QuarantinedS == 0:
			n.exclusion = f.Text
		}
	}
	return n
}

// isCoveredByGrantAdvice reports whether to drop f because it asks for an ACL rule, all of which
// grantAdvice lists in one command. It keeps warnings about INFO and TIME, because that list omits
// them if a node can vote without them.
func isCoveredByGrantAdvice(f redlock.Finding) bool {
	optional := f.Severity == redlock.Warning && (strings.HasSuffix(f.Text, " +info") || strings.HasSuffix(f.Text, " +time"))
	return strings.Contains(f.Text, setUser) && !optional
}

// isExcluded reports whether the audit has found a reason, other than a quarantine, why n
// cannot vote. A node that was only too slow for the audit may still serve the load.
func (n node) isExcluded() bool {
	return n.audit.Facts != nil && !n.audit.Votes && n.audit.QuarantinedS == 0
}

// isAlwaysQuarantined reports whether every measurement of a comparison would find n in quarantine.
// Each has new markers and new clients, as the check has, so waiting would not help.
func (p Plan) isAlwaysQuarantined(n node) bool { return p.Comparison && n.audit.QuarantinedS > 0 }

// findObstacles returns the reasons why the benchmark cannot use n, which is one of all.
func (p Plan) findObstacles(n node, all []node) (faults []error) {
	canLock := !n.isExcluded() && !n.isOneOfSeveralShards() && !p.isAlwaysQuarantined(n)
	missing := p.missingForRelease(n)
	if canLock && missing == "" && n.state.Err == nil {
		return nil
	}
	if n.audit.Facts == nil {
		return []error{p.explainRejection(n)}
	}
	switch {
	case n.isOneOfSeveralShards():
		first := slices.IndexFunc(all, node.isOneOfSeveralShards)
		faults = append(faults, p.suggestClusterURL(all[first]))
	case errors.Is(n.state.Err, cluster.ErrUnidentified):
		faults = append(faults, n.state.Err)
	case p.isAlwaysQuarantined(n) && len(n.denied) == 0:
		faults = append(faults, fmt.Errorf("%s; each measurement would start in that quarantine: remove its cause, or pass -best-effort", n.audit.WhyNot))
	case missing != "" && !slices.Contains(n.denied, missing):
		faults = append(faults, fmt.Errorf("%s is unknown or blocked: remove its rename-command, or use another server", strings.ToUpper(missing)))
	case n.exclusion != "":
		faults = append(faults, reword(n.exclusion))
	case n.state.Err != nil && !slices.Contains(n.denied, "scan"):
		faults = append(faults, n.state.Err)
	}
	if rules := p.missingRules(n); len(rules) > 0 {
		faults = append(faults, fmt.Errorf("the user lacks permissions; %s", grantAdvice(n, rules)))
	}
	if len(faults) == 0 {
		faults = append(faults, reword(n.audit.WhyNot))
	}
	return faults
}

// explainRejection returns the error of a node that could be neither inspected nor audited.
func (p Plan) explainRejection(n node) error {
	_, replied := errors.AsType[redis.Error](n.state.Err)
	switch {
	case redis.HasErrorPrefix(n.state.Err, "NOPERM"):
		return fmt.Errorf("%w; other permissions could not be tested; to grant them all %s", n.state.Err, grantAdvice(n, p.allRules(n)))
	case replied && n.exclusion != "":
		return reword(n.exclusion)
	}
	return n.state.Err
}

// findWarnings returns the faults of n that do not keep the benchmark from using it.
func (p Plan) findWarnings(n node) (faults []error) {
	if rules := p.missingRules(n); len(rules) > 0 {
		faults = append(faults, fmt.Errorf("some calls may fail, because the user lacks permissions; %s", grantAdvice(n, rules)))
	}
	if n.exclusion != "" {
		faults = append(faults, reword("could not be audited, and may be quarantined: "+n.exclusion))
	}
	if n.audit.QuarantinedS > 0 {
		faults = append(faults, reword(n.audit.WhyNot))
	}
	for _, text := range n.risks {
		faults = append(faults, reword(text))
	}
	return faults
}
