package audit

import (
	"slices"
	"strings"

	"github.com/quorumlock/quorumlock/redlock/internal/rediserr"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// permissionFix says what lets a user run commands that the node has refused.
func permissionFix(f *node.Facts, commands ...string) string {
	var ways, denied, unknown []string
	for _, c := range commands {
		if slices.Contains(f.Unknown, c) {
			unknown = append(unknown, c)
		} else {
			denied = append(denied, c)
		}
	}
	if denied != nil {
		ways = append(ways, rediserr.Permit(denied...))
	}
	if unknown != nil {
		ways = append(ways, rediserr.Restore(unknown...))
	}
	return strings.Join(ways, "; ")
}

// identityFix says what has a node say what it is.
func identityFix(f *node.Facts) string {
	if !slices.Contains(f.Refused, "info") { // it answers, with something else
		return "connect to the server itself, past any proxy; one without a run_id votes only with Config.AllowUnidentified"
	}
	return permissionFix(f, "info")
}
