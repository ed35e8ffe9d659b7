package redlock

import (
	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/redlock/audit"
	"github.com/quorumlock/quorumlock/redlock/internal/redisnode"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// What is known of nodes is in package [node].
type (
	Node   = node.Node
	Conn   = node.Conn
	Peer   = node.Peer
	Op     = node.Op
	OpKind = node.OpKind
	Reply  = node.Reply
	Token  = node.Token

	Facts       = node.Facts
	Persistence = node.Persistence
	ClockFacts  = node.ClockFacts

	QuarantineError = node.QuarantineError
)

// The kinds of operations.
const (
	OpAcquire = node.OpAcquire
	OpStamp   = node.OpStamp
	OpExtend  = node.OpExtend
	OpInspect = node.OpInspect
	OpRelease = node.OpRelease
	OpSwap    = node.OpSwap
)

// What [Locker.Audit] reports is in package [audit].
type (
	Report     = audit.Report
	NodeReport = audit.NodeReport
	Finding    = audit.Finding
	Severity   = audit.Severity
)

// How bad a finding is.
const (
	Problem = audit.Problem
	Warning = audit.Warning
	Note    = audit.Note
)

// Redis returns the node at opts: a Redis or Valkey master, version 6 or
// later. It has connections of its own, so an application's busy pool never
// delays a renewal, and takes from opts only how to connect: network, address,
// dialer, DialTimeout, TLS, credentials and their providers, database, client name,
// protocol, and OnConnect, which runs first on every new connection. Timeouts, retries
// and pool sizes are the lock's own. As with go-redis, a Username without a Password
// logs nobody in unless AuthEmptyPassword is set. Redis(nil) is nil, which New refuses.
func Redis(opts *redis.Options) Node {
	return redisnode.New(opts)
}
