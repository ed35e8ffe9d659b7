package audit

import (
	"slices"
	"strings"

	"github.com/quorumlock/quorumlock/redlock/internal/rediserr"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// permissionFix returns advice on enabling commands that the node rejected.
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

// identityFix returns advice on making the node report its run_id.
func (r Rules) identityFix(f *node.Facts) string {
	switch {
	case slices.Contains(f.Refused, "info"):
		return permissionFix(f, "info")
	case r.Strict:
		return "connect to the server directly"
	}
	return "connect to the server directly, or set Config.AllowUnidentified to let it vote without a run_id"
}
