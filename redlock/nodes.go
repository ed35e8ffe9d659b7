package redlock

import (
	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/redlock/internal/redisnode"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// Redis returns a Node for the Redis or Valkey master, version 6 or later, that
// opts describes. If opts is nil, it returns nil, which [New] rejects.
//
// The node opens its own connections, so a busy application pool cannot delay a
// renewal. It uses only the connection settings in opts: network, address,
// dialer, DialTimeout, TLS, credentials and their providers, database, client
// name, protocol, and OnConnect, which runs first on each new connection. Other
// timeouts, retries and pool sizes are ignored. As in go-redis, a Username
// without a Password does not authenticate unless AuthEmptyPassword is set.
//
// For a master that can fail over, use [FromClient].
func Redis(opts *redis.Options) Node {
	return redisnode.New(opts)
}

// FromClient returns the master behind c as one node, which can be used alone or
// among others. c may be a plain client, a Sentinel client or a cluster client. In
// a cluster, the node is the master of the slot that the hash tag in
// [Config.KeyPrefix] selects. [New] rejects the node unless [Config.Strict] is
// set, and also if c is nil or of another kind, such as a Ring.
//
// The node opens its own connections with c's settings, as [Redis] does, and does
// not run c's hooks on them. It uses c to find the master, so c must stay open.
// Such a lookup cannot be interrupted, and may outlast [Locker.Close].
//
// A lock has one holder across a failover, however many writes the replica missed,
// if the old master stops accepting writes within S of the promotion, and S plus
// the longest TTL in use is at most [Config.MaxTTL]. All clients must set Strict.
// Sentinel's defaults do not limit S. The setting min-replicas-to-write does, unless
// enough replicas are cut off together with the old master. Nothing limits S if the
// old master is paused, because it accepts writes again when it resumes. A replaced
// master must be demoted or restarted before it becomes the master again.
//
// After a failover the node is quarantined, so a Locker with no other nodes loses
// all leases and grants none for about MaxTTL.
func FromClient(c redis.UniversalClient) Node {
	return redisnode.FromClient(c)
}

// prepare returns cfg with its defaults, and nodes as a client with that
// configuration must use them. It returns an error if either is invalid.
func prepare(nodes []Node, cfg Config) (Config, []Node, error) {
	cfg = cfg.withDefaults()
	nodes, err := bindNodes(nodes, cfg)
	return cfg, nodes, joinErrors(err, cfg.validate())
}

// bindNodes returns nodes adapted to cfg. It returns an error unless there are 1
// to maxNodes distinct, non-nil nodes that support cfg.
func bindNodes(nodes []Node, cfg Config) ([]Node, error) {
	if len(nodes) == 0 {
		return nil, invalidf("there are no nodes: need 1 to %d, typically 3 or 5", maxNodes)
	}
	if len(nodes) > maxNodes {
		return nil, invalidf("too many nodes (%d): need 1 to %d, typically 3 or 5", len(nodes), maxNodes)
	}
	bound := make([]Node, len(nodes))
	seen := make(map[string]int, len(nodes))
	for i, n := range nodes {
		if n == nil {
			return nil, invalidf("node %d of %d is nil: create nodes with Redis or FromClient, or use Dial", i+1, len(nodes))
		}
		n, err := redisnode.Bind(n, redisnode.Binding{Index: i, MarkerKey: cfg.markerKey(), FlagKey: cfg.flagKey(), OneSlot: cfg.votingRules().OneSlot})
		if err != nil {
			return nil, invalidf("node %d of %d: %w", i+1, len(nodes), err)
		}
		if cfg.Strict && !canMark(n) {
			return nil, invalidf("node %s does not support Config.Strict: implement node.MarkerNode, or unset Strict", n)
		}
		if f, ok := n.(node.FairNode); cfg.Fair && (!ok || !f.CanQueue()) {
			return nil, invalidf("node %s does not support Config.Fair: implement node.FairNode, or unset Fair", n)
		}
		if j, dup := seen[n.String()]; dup {
			return nil, invalidf("duplicate node %s (entries %d and %d)", n, j+1, i+1)
		}
		bound[i], seen[n.String()] = n, i
	}
	return bound, nil
}

// nodeNames returns the name of each node.
func nodeNames(nodes []Node) []string {
	names := make([]string, len(nodes))
	for i, n := range nodes {
		names[i] = n.String()
	}
	return names
}
