package respfake

import "github.com/quorumlock/quorumlock/internal/stored"

var errCrossSlot = failure("CROSSSLOT Keys in request don't hash to the same slot")

// oneSlot reports whether all keys hash to the same cluster slot.
func oneSlot(keys []string) bool {
	for i := 1; i < len(keys); i++ {
		if stored.Slot(keys[i]) != stored.Slot(keys[0]) {
			return false
		}
	}
	return true
}

// clusterInfo implements CLUSTER INFO. It reports only cluster_state and
// cluster_known_nodes.
func clusterInfo(x *call) any {
	if !x.srv.opt.Cluster {
		return failure("ERR This instance has cluster support disabled")
	}
	return verbatim("cluster_state:ok\r\ncluster_known_nodes:" + x.srv.info.field("cluster_known_nodes", x.now) + "\r\n")
}

func clusterKeySlot(x *call) any {
	if !x.srv.opt.Cluster && x.srv.opt.Valkey == "" {
		return failure("ERR This instance has cluster support disabled")
	}
	return stored.Slot(x.args[0])
}
