// Package redisfacts holds the constants and pure functions that both sides of an audit share:
// redisnode, which gathers a node's [node.Facts], and audit, which judges them.
package redisfacts

import (
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/redlock/node"
)

// ReplicaCheckDelay is how much longer than min-replicas-max-lag a master may accept writes after
// its replicas fall silent. They report once a second, and it checks once a second.
const ReplicaCheckDelay = 2 * time.Second

// AbsentReplicas in [node.Facts.Unreported] means that the node may have disconnected replicas.
const AbsentReplicas = "disconnected_slaves"

// OtherShards in [node.Facts.Unreported] means that INFO describes only one shard, as with Codis.
const OtherShards = "other_shards"

// StopsInMinority reports whether the node stops accepting writes after cluster-node-timeout if it
// is cut off. The only master of a cluster does not, because it is its own majority.
func StopsInMinority(f *node.Facts) bool { return f.Cluster && f.ClusterShards != 1 }

// MissingCommands returns the commands that the lock needs and the node rejects.
func MissingCommands(f *node.Facts, fenced bool) []string {
	needed := []string{"set", "get", "mget", "del", "pttl", "pexpire", "eval", "evalsha"}
	if f.RunID == "" {
		needed = append(needed, "ping") // health checks fall back from INFO to PING
	}
	if fenced {
		needed = append(needed, "exists")
	}
	// A proxy that does not know TIME still lets scripts call it, which a dry run verifies.
	proxyLacksTime := f.Role == "" && f.RefusedInfo == "" && slices.Contains(f.Unknown, "time")
	if fenced && !proxyLacksTime {
		needed = append(needed, "time")
	}
	return slices.DeleteFunc(needed, func(c string) bool { return !slices.Contains(f.Refused, c) })
}
