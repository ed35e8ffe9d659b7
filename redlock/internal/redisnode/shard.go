package redisnode

import (
	"context"
	"errors"
	"fmt"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/stored"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// IsCluster reports whether c is a client of a Redis Cluster, rather than a cluster client
// with its own slot map, such as one for Sentinel.
func IsCluster(c redis.UniversalClient) bool {
	cluster, ok := c.(clusterClient)
	return ok && c != (*redis.ClusterClient)(nil) && cluster.Options().ClusterSlots == nil
}

// FromShards returns a node for each of [stored.Shards] in the cluster behind c. If c is
// not a client of a cluster, [Bind] rejects the nodes.
func FromShards(c redis.UniversalClient) []node.Node {
	var unsupported error
	switch cluster, ok := c.(clusterClient); {
	case c == nil || c == (*redis.ClusterClient)(nil):
		unsupported = errors.New("the client passed to FromShards is nil")
	case !ok:
		unsupported = fmt.Errorf("FromShards does not support %T: pass a *redis.ClusterClient, or use FromClient for one master%s", c, clientFix(c))
	case cluster.Options().ClusterSlots != nil:
		unsupported = errors.New("FromShards does not support a client with its own ClusterSlots, such as one for Sentinel: use FromClient")
	default:
		d := newClientDirectory(cluster)
		return newShards(func() *redisNode { return fromClusterClient(d) })
	}
	return newShards(func() *redisNode {
		n := newNode(&redis.Options{})
		n.unsupported = unsupported
		return n
	})
}

// newShards returns one result of newClusterNode for each shard.
func newShards(newClusterNode func() *redisNode) []node.Node {
	var nodes []node.Node
	for _, shard := range stored.Shards {
		n := newClusterNode()
		n.name += shard.Suffix()
		n.keys.Shard, n.failsOver, n.needsTag = shard, true, false
		nodes = append(nodes, n)
	}
	return nodes
}

// IsShard reports whether n is one of the three shards of a cluster.
func IsShard(n node.Node) bool {
	// Naming *redisNode here would link go-redis into programs without Redis nodes.
	r, ok := n.(interface{ isShard() bool })
	return ok && r.isShard()
}

// isShard reports whether n is one of the three shards of a cluster.
func (n *redisNode) isShard() bool { return n.keys.IsShard() }

// A keyspace translates between the names that a Locker uses and those on a node. They
// differ only on a shard.
//
// Channels get the tag too, and so do the waiters' IDs, which start with a channel. A
// cluster delivers every message to all of its members, so one shard's notification would
// otherwise seem to come from all three.
type keyspace struct {
	stored.Shard
	prefix string // Config.KeyPrefix
}

// tagKey returns the node's name for key: on a shard, it inserts the shard's hash tag.
func (k keyspace) tagKey(key string) string { return k.AddTag(k.prefix, key) }

// hasHashTag reports whether all keys on the node have the same hash tag.
func (k keyspace) hasHashTag() bool { return k.IsShard() || stored.HasHashTag(k.prefix) }

// slotKey returns the marker's key, which is in the same hash slot as the locks. It need not exist.
func (k keyspace) slotKey() string { return k.tagKey(k.prefix + stored.Marker) }

// tagChannel returns a Pub/Sub channel or waiter's ID, with the hash tag inserted on a shard.
func (k keyspace) tagChannel(channel string) string { return k.AddTag(stored.ChannelPrefix, channel) }

// tagBatch returns a copy of batch whose keys and waiter IDs have the shard's hash tag.
func (k keyspace) tagBatch(batch []*node.Op) []*node.Op {
	ops, tagged := make([]node.Op, len(batch)), make([]*node.Op, len(batch))
	for i, op := range batch {
		ops[i], tagged[i] = *op, &ops[i]
		ops[i].Key = k.tagKey(op.Key)
		if op.Counter != "" {
			ops[i].Counter = k.tagKey(stored.ShardCounter(op.Key))
		}
		if op.Waiter != nil {
			ops[i].Waiter = new(*op.Waiter)
			ops[i].Waiter.ID = k.tagChannel(op.Waiter.ID)
		}
	}
	return tagged
}

// copyReplies sets the replies of batch from tagged, the result of tagBatch.
func (k keyspace) copyReplies(batch, tagged []*node.Op) {
	for i, op := range batch {
		op.Reply = tagged[i].Reply
		if op.Reply.Listing != nil {
			for j, w := range op.Reply.Listing.Waiters {
				op.Reply.Listing.Waiters[j].ID, _ = k.RemoveTag(w.ID)
			}
		}
	}
}

// checkServesShard returns an error if c is for a shard, but its server is not that shard's master.
func (c *redisConn) checkServesShard(ctx context.Context) error {
	if !c.keys.IsShard() {
		return nil
	}
	c.clientMu.Lock()
	defer c.clientMu.Unlock()
	return c.conn.PTTL(ctx, c.keys.slotKey()).Err()
}
