package admin

import (
	"context"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
	"github.com/quorumlock/quorumlock/redlock"
)

// A shortError wraps an error that may quote a server's reply of any length, and shortens its text.
type shortError struct{ err error }

func (e shortError) Error() string { return cli.ShortenMessage(e.err.Error()) }

func (e shortError) Unwrap() error { return e.err }

// auditNodes is like [redlock.Audit], but shortens the messages, which may quote a server's reply.
func auditNodes(ctx context.Context, nodes []redlock.Node, cfg redlock.Config) (*redlock.Report, error) {
	r, err := redlock.Audit(ctx, nodes, cfg)
	if err != nil {
		return nil, err
	}
	for i, n := range r.Nodes {
		r.Nodes[i].WhyNot = cli.ShortenMessage(n.WhyNot)
	}
	for i, f := range r.Findings {
		r.Findings[i].Text = cli.ShortenMessage(f.Text)
	}
	return r, nil
}
