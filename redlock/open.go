package redlock

import (
	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/stored"
	"github.com/quorumlock/quorumlock/redlock/internal/redisnode"
)

// Open returns a Locker for the Redis behind client: one server, a Sentinel group or a
// Cluster.
//
// It calls [New] with [FromShards] for a Cluster, unless [Config.KeyPrefix] has a hash tag,
// and otherwise with [FromClient]. It does not wait for Redis; see [Locker.Ready].
// Close the Locker before the client.
//
// Locks bypass the client's hooks and any wrapper's methods. If those add a prefix to keys,
// set it as KeyPrefix, or the Locker does not exclude code that locks through the client.
//
// A Cluster of one shard also accepts plain clients, which use other keys unless the prefix
// has a hash tag. Whichever kind of client comes second is therefore refused. With
// [Config.BestEffort], both get the lock.
func Open(client redis.UniversalClient, cfg Config) (*Locker, error) {
	if redisnode.IsCluster(client) && !stored.HasHashTag(cfg.KeyPrefix) {
		return New(FromShards(client), cfg)
	}
	n := FromClient(client)
	if n == nil {
		return nil, invalidf("the client passed to Open is nil")
	}
	return New([]Node{n}, cfg)
}
