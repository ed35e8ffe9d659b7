package run

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
	"github.com/quorumlock/quorumlock/internal/harness/nodes"
	"github.com/quorumlock/quorumlock/internal/stored"
)

// parseRunNodes parses the values of a run's -nodes flag, of which there must be at least one. Like
// embedded:N and spawn:N, compose overrides earlier values and is ignored if another follows.
func parseRunNodes(values []string) (cli.NodeSet, error) {
	if last := values[len(values)-1]; isCompose(last) {
		return parseCompose(last)
	}
	return cli.ParseNodes(slices.DeleteFunc(slices.Clone(values), isCompose)...)
}

// parseDrillNodes parses the -nodes flag of a drill. It accepts only spawned
// and Compose nodes, which are safe to inject faults into.
func parseDrillNodes(text string) (cli.NodeSet, error) {
	set, err := parseRunNodes([]string{text})
	canInjectFaults := set.Kind == cli.KindSpawn || set.Kind == cli.KindCompose
	if err != nil || !canInjectFaults {
		return cli.NodeSet{}, fmt.Errorf("want spawn:N with N from 1 to %d, compose or compose:PROJECT: a drill cannot inject faults into other nodes", cli.MaxNodes)
	}
	return set, nil
}

// isCompose reports whether text names the containers of a Compose project.
func isCompose(text string) bool {
	kind, _, _ := strings.Cut(strings.TrimSpace(text), ":")
	return kind == cli.KindCompose
}

// parseCompose parses compose[:PROJECT]. Its errors omit text, which may contain a password.
func parseCompose(text string) (cli.NodeSet, error) {
	_, project, named := strings.Cut(strings.TrimSpace(text), ":")
	if named && (project == "" || stored.Excerpt(project) != project) {
		return cli.NodeSet{}, errors.New("want compose or compose:PROJECT")
	}
	if strings.ContainsAny(project, ":@") {
		return cli.NodeSet{}, errors.New("compose:PROJECT cannot be combined with addresses")
	}
	return cli.NodeSet{Kind: cli.KindCompose, Count: nodes.ComposeNodes, Project: project}, nil
}
