package redlock

import (
	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/redisaddr"
	"github.com/quorumlock/quorumlock/redlock/internal/redisnode"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// A Node is a server that votes on locks, usually an independent Redis master.
// Use [Redis], [FromClient] or [ParseNodes] to create one, or
// implement [node.Node].
type Node = node.Node

// A Conn is a connection to a [Node] that executes operations in order. Only
// custom Node implementations need it. See [node.Conn].
type Conn = node.Conn

// A Peer identifies the server behind a [Conn]. A Locker uses it to detect
// restarts, replicas and duplicate nodes. See [node.Peer].
type Peer = node.Peer

// An Op is an operation on one key, as sent to one node. See [node.Op].
type Op = node.Op

// An OpKind selects the action of an [Op], such as acquiring or releasing a key.
// See [node.OpKind].
type OpKind = node.OpKind

// Operation kinds. See [node.OpKind] for their full contracts.
const (
	// OpAcquire sets the key to the lock token if the key does not exist.
	OpAcquire = node.OpAcquire
	// OpStamp raises the key's fence counter to the lease's fencing token.
	OpStamp = node.OpStamp
	// OpExtend lengthens the key's TTL if the key holds the lock token.
	OpExtend = node.OpExtend
	// OpInspect reads the key's value and remaining TTL.
	OpInspect = node.OpInspect
	// OpRelease deletes the key if it holds the lock token.
	OpRelease = node.OpRelease
	// OpSwap replaces the key's lock token with a new one, for [Locker.TakeOver].
	OpSwap = node.OpSwap
)

// A Reply is one node's result for an [Op]. See [node.Reply].
type Reply = node.Reply

// Facts holds the version, configuration, permissions and latency of a node, as
// collected by [Locker.Audit]. See [node.Facts].
type Facts = node.Facts

// Persistence holds the settings and status of a node's snapshots and
// append-only file. See [node.Persistence].
type Persistence = node.Persistence

// ClockFacts holds the measured offset of a node's clock from another clock.
// See [node.ClockFacts].
type ClockFacts = node.ClockFacts

// A QuarantineError reports that a node temporarily does not count toward the
// quorum because it may have lost keys, as in a restart. It appears in
// [Vote.Err]. See [node.QuarantineError].
type QuarantineError = node.QuarantineError

// A QuarantineCause is the kind of event that started a quarantine. See
// [node.QuarantineCause] for its values.
type QuarantineCause = node.QuarantineCause

// Dial is like [New] but takes the nodes' addresses. Each element of urls is an
// address, or a list of addresses separated by commas or white space:
//
//	host:port
//	redis://user:password@host:port/db   (or valkey://)
//	rediss://user:password@host:port/db  (or valkeys://; uses TLS)
//	unix://user:password@/path?db=0
//	redis+sentinel://host:port/db?master_name=name&addr=host:port&password=password
//	redis+cluster://user:password@host:port?addr=host:port
//
// In a URL, the port defaults to 6379 and the database to 0; the host has no
// default. Reserved characters in a password must be percent-encoded. Query
// options are those of go-redis' ParseURL. In a list, host:port cannot follow a
// URL with credentials, TLS, a database, options or a socket path.
//
// A Sentinel or cluster URL is one node, with the requirements and the guarantee of
// [FromClient]. Its options are those of go-redis' ParseFailoverURL or
// ParseClusterURL: addr adds a sentinel or a member, and can be repeated. In a
// Sentinel URL, the port defaults to 26379, credentials before the host are the
// sentinels', and the options username and password are the master's. For TLS, use
// rediss+sentinel:// or rediss+cluster://.
//
// With TLS, certificates are verified against the system's authorities. To trust a
// private CA, name its PEM file in the environment variable SSL_CERT_FILE, which
// affects the whole process and is ignored on macOS and Windows. The option
// skip_verify=true, in any URL with TLS, accepts every certificate, so anyone who can
// intercept the connection can read the password and grant locks. For other TLS
// settings, such as a client certificate, use [Redis] or [FromClient].
//
// Dial returns [ErrInvalid] for a malformed or empty address. The error gives
// the position and the cause, and never contains a password.
func Dial(urls []string, cfg Config) (*Locker, error) {
	nodes, err := ParseNodes(urls...)
	if err != nil {
		return nil, err
	}
	return New(nodes, cfg)
}

// ParseNodes returns the nodes that [Dial] would use for urls, to pass to [New],
// [Init] or [Audit]. It does not connect.
func ParseNodes(urls ...string) ([]Node, error) {
	addrs, err := redisaddr.Parse(urls...)
	if err != nil {
		return nil, invalidf("%w", err)
	}
	nodes := make([]Node, len(addrs))
	for i, addr := range addrs {
		nodes[i] = redisnode.FromAddress(addr)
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

// nodeError returns the reason why node i does not currently count toward the
// quorum, or nil if it counts.
func (c *core) nodeError(i int, now clock.Instant) error {
	if err := c.nodes.Standing(i, now); err != nil {
		return err
	}
	if why := c.voters.Quarantined(i, now, now); why != nil {
		return why
	}
	return nil
}
