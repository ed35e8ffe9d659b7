package diagnosis

import (
	"slices"
	"strings"

	"github.com/quorumlock/quorumlock/redlock/internal/rediserr"
)

// isConfigurable reports whether the node seems to be a server that the user can
// reconfigure directly. Providers block CONFIG, or answer it from a proxy.
func (a Answer) isConfigurable() bool {
	return a.Facts.Persistence.AppendFsync != "" && !a.hidesProcess()
}

// hidesProcess reports whether the node's run_id comes from a proxy, and so may outlast a restart.
func (a Answer) hidesProcess() bool { return a.Facts.RunID != "" && a.peer().Proxied }

// remedy returns the fix for an error reply of the node, or "" if none is known.
func (a Answer) remedy(reply string) string {
	if a.isConfigurable() {
		return rediserr.Remedy(rediserr.Error(reply))
	}
	return rediserr.ManagedRemedy(rediserr.Error(reply))
}

// restoreFix returns advice on enabling commands that the node rejects for all users.
func (a Answer) restoreFix(commands ...string) string {
	if a.isConfigurable() {
		return rediserr.Restore(commands...)
	}
	return rediserr.Unblock(commands...)
}

// permissionFix returns advice on enabling commands that the node rejected.
func (a Answer) permissionFix(commands ...string) string {
	var ways, denied, unknown []string
	for _, c := range commands {
		if slices.Contains(a.Facts.Unknown, c) {
			unknown = append(unknown, c)
		} else {
			denied = append(denied, c)
		}
	}
	if denied != nil {
		ways = append(ways, rediserr.Permit(denied...))
	}
	if unknown != nil {
		ways = append(ways, a.restoreFix(unknown...))
	}
	return strings.Join(ways, "; ")
}

// identityFix returns advice on making the node report its run_id.
func (a Answer) identityFix() string {
	if slices.Contains(a.Facts.Refused, "info") {
		return a.permissionFix("info")
	}
	return "bypass any proxy that filters INFO, or use a server that reports a run_id" + rediserr.SeeMoving
}

// lastResort is the fix for a risk that no setting removes.
const lastResort = "if that matters, use another server" + rediserr.SeeMoving + ", or protect the data with a database constraint"

// latencyFix is the fix for a node that replies too slowly.
const latencyFix = "raise NodeTimeout, up to a quarter of the TTL, or move the node closer" + rediserr.SeeMoving
