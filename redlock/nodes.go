package redlock

import (
	"context"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/redisaddr"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/lane"
	"github.com/quorumlock/quorumlock/redlock/internal/redisnode"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// A Node is a server that votes on locks, usually an independent Redis master.
// Use [Redis], [FromClient], [FromShards] or [ParseNodes] to create one, or
// implement [node.Node].
type Node = node.Node

// A Conn is a connection to a node.
//
// Deprecated: Use [node.Conn].
type Conn = node.Conn

// A Peer identifies a server.
//
// Deprecated: Use [node.Peer].
type Peer = node.Peer

// An Op is an operation on one key.
//
// Deprecated: Use [node.Op].
type Op = node.Op

// An OpKind selects an action.
//
// Deprecated: Use [node.OpKind].
type OpKind = node.OpKind

// Operation kinds.
//
// Deprecated: Use the constants of [node.OpKind].
const (
	OpAcquire = node.OpAcquire
	OpStamp   = node.OpStamp
	OpExtend  = node.OpExtend
	OpInspect = node.OpInspect
	OpRelease = node.OpRelease
	OpSwap    = node.OpSwap
)

// A Reply is an operation's result.
//
// Deprecated: Use [node.Reply].
type Reply = node.Reply

// Facts describes an audited node.
//
// Deprecated: Use [node.Facts].
type Facts = node.Facts

// Persistence describes a node's storage.
//
// Deprecated: Use [node.Persistence].
type Persistence = node.Persistence

// ClockFacts describes a node's clock.
//
// Deprecated: Use [node.ClockFacts].
type ClockFacts = node.ClockFacts

// A QuarantineError reports that a node temporarily does not count toward the
// quorum because it may have lost keys, as in a restart. It appears in
// [Vote.Err]. See [node.QuarantineError].
type QuarantineError = node.QuarantineError

// A QuarantineCause is the kind of event that started a quarantine. See
// [node.QuarantineCause] for its values.
type QuarantineCause = node.QuarantineCause

// ParseNodes returns the nodes that [Dial] would use for urls, to pass to [New],
// [Init] or [Audit]. It does not connect.
func ParseNodes(urls ...string) ([]Node, error) {
	addrs, err := redisaddr.Parse(urls...)
	if err != nil {
		return nil, invalidf("%w", err)
	}
	nodes := make([]Node, 0, len(addrs))
	for _, addr := range addrs {
		nodes = append(nodes, redisnode.FromAddress(addr)...)
	}
	return nodes, nil
}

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
// DialTimeout, one second by default, limits the wait for each reply of the handshake.
// With [Config.Strict] or [Config.BestEffort], the node resolves its host name every
// two seconds, and reconnects once the name leads to another master.
//
// For a master that can fail over, use [FromClient].
func Redis(opts *redis.Options) Node {
	return redisnode.New(opts)
}

// FromClient returns the master behind c as one node, which can be used alone or
// among others. c may be a plain client, a Sentinel client or a cluster client. In
// a cluster, the node is the master of the slot that the hash tag in
// [Config.KeyPrefix] selects. [New] rejects the node if c is nil or of another kind,
// such as a Ring.
//
// Sentinel and cluster clients require [Config.Strict] or [Config.BestEffort]. Set one for
// a plain client too if a replica can take over its address, as on most managed services.
//
// The node opens its own connections with c's settings, as [Redis] does, and does
// not run c's hooks on them. A Sentinel client finds the master, so it must stay open.
// The node calls a cluster client's NewClient once for each address, and may call its
// ClusterSlots concurrently. A lookup may outlast [Locker.Close].
//
// With Strict, a lock has one holder across a failover, however many writes the replica
// missed, if the old master stops accepting writes within S of the promotion, and S plus
// the longest TTL in use is at most [Config.MaxTTL]. All clients must set Strict.
// Sentinel's defaults do not limit S. The setting min-replicas-to-write does, unless
// enough replicas are cut off together with the old master. Nothing limits S if the
// old master is paused, because it accepts writes again when it resumes. A replaced
// master must be demoted or restarted before it becomes the master again.
//
// Strict quarantines the node after a failover, so a Locker with no other nodes loses
// all leases and grants none for about MaxTTL. To avoid that, add two independent
// servers or, on a cluster, use [FromShards]. With BestEffort, the new master votes at
// once, and a lock that it lacks can get a second holder.
func FromClient(c redis.UniversalClient) Node {
	return redisnode.FromClient(c)
}

// FromShards returns three nodes in the Redis Cluster behind c. Each is the master of
// a fixed hash slot, and stores its keys with that slot's hash tag after
// [Config.KeyPrefix]. While one master fails over or its slot moves, the other two keep
// granting and renewing leases. [New] rejects the nodes unless c is a cluster client,
// [Config.Strict] or [Config.BestEffort] is set, and KeyPrefix has no "{".
//
// The slots have different masters in any even split among three or more. If two share
// a master, locking is as safe, but stops when that master fails; [Audit] reports this.
//
// Each node uses c as [FromClient] does, and must meet its condition for failovers.
// With Strict, failovers of two of the masters within one quarantine stop locking until
// the first quarantine ends, as in an upgrade that a provider paces.
// Clients of FromShards and of FromClient use different keys, so they do not exclude
// each other. Neither do clients with different prefixes, even if prefix and key add up
// to the same name.
func FromShards(c redis.UniversalClient) []Node {
	return redisnode.FromShards(c)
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
		n, err := redisnode.Bind(n, redisnode.Binding{
			Index: i, KeyPrefix: cfg.KeyPrefix, FlagKey: cfg.flagKey(), OneSlot: cfg.votingRules().OneSlot, Strict: cfg.Strict, BestEffort: cfg.BestEffort,
		})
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

// laneConfig returns the settings for the lane of node i.
func (c *core) laneConfig(i int, name string, nodeTimeout time.Duration) lane.Config {
	cfg, hooks := c.cfg, &pool{group: &c.group, limit: 1}
	config := lane.Config{
		Clock: c.clock,
		Drift: cfg.Drift,
		Late:  nodeTimeout,
		Stall: max(2*nodeTimeout, min(250*time.Millisecond, cfg.TTL/10)),
		Limit: max(min(cfg.MaxTTL, 5*time.Second), 2*nodeTimeout),

		Admit: func(p Peer, now clock.Instant) error { return c.voters.Admit(i, p, now) },
		Changed: func(up bool, why error) {
			c.recordFirstConnect(i, up)
			if up {
				c.listener.Restart(i)
			}
			now := c.clock.Now()
			started := c.voters.NewQuarantine(i, now) // only a new connection starts one
			noQuorum := started != nil && c.hasLostQuorum(now)
			hooks.submit(func() {
				c.trace.nodeChanged(NodeEvent{Node: name, Up: up, Err: why})
				c.trace.quarantined(name, started, noQuorum)
			})
		},
	}
	if cfg.Strict {
		config.Verify = func(ctx context.Context, conn Conn) (Conn, error) { return c.verifyMarker(ctx, i, conn) }
	}
	return config
}

// recordFirstConnect records whether lane i's first connection attempt
// succeeded. Later calls have no effect, because a ballot ignores repeated
// votes.
func (c *core) recordFirstConnect(i int, up bool) {
	vote := quorum.Unsent
	if up {
		vote = quorum.Granted
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	before := c.firstConnects.Outcome()
	if c.firstConnects.Cast(i, vote) != quorum.Open && before == quorum.Open {
		close(c.ready)
	}
}
