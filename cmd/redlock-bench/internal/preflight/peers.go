package preflight

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
	"github.com/quorumlock/quorumlock/redlock"
)

// auditOnce audits the nodes at urls. If quorumlock is not among the compared libraries, different
// databases of one server count as separate nodes.
func (p Plan) auditOnce(ctx context.Context, nodes []redlock.Node, urls []string) (*redlock.Report, error) {
	if !p.OnlyPeers {
		return redlock.Audit(ctx, nodes, p.Config)
	}
	report, err := auditSeparately(ctx, nodes, p.Config)
	if err != nil {
		return nil, err
	}
	databases := map[string]bool{}
	for i, listed := range cli.ListNodes(urls) {
		server := cmp.Or(report.Nodes[i].Run, nodes[i].String())
		databases[fmt.Sprint(server, "/", parseLogin(listed.URL).db)] = true
	}
	if len(databases) < len(nodes) { // a database is listed twice, so let the full audit report it
		return redlock.Audit(ctx, nodes, p.Config)
	}
	return report, nil
}

// auditSeparately audits each node as if it were the only one. Other libraries do not share
// quorumlock's rules for a set, such as one vote per server.
func auditSeparately(ctx context.Context, nodes []redlock.Node, cfg redlock.Config) (*redlock.Report, error) {
	reports := make([]*redlock.Report, len(nodes))
	errs := cli.FanOut(len(nodes), func(i int) (err error) {
		reports[i], err = redlock.Audit(ctx, nodes[i:i+1], cfg)
		return err
	})
	if err := errors.Join(errs...); err != nil {
		return nil, err
	}
	var merged redlock.Report
	for i, r := range reports {
		n := r.Nodes[0]
		n.Node = fmt.Sprint("node ", i+1) // a server's databases have the same name
		merged.Nodes = append(merged.Nodes, n)
		for _, f := range r.Findings {
			if f.Node != "" {
				f.Node = n.Node
				merged.Findings = append(merged.Findings, f)
			}
		}
	}
	return &merged, nil
}
