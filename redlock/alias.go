package redlock

import (
	"github.com/quorumlock/quorumlock/redlock/audit"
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

// A Reply is one node's result for an [Op]. See [node.Reply].
type Reply = node.Reply

// A Token is the secret random value that proves ownership of a lock. It is not
// a fencing token. Printing or logging it shows only a digest. See [node.Token].
type Token = node.Token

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

// A Report is the result of [Locker.Audit]: the state of each node, whether a
// quorum can vote, and any findings. See [audit.Report].
type Report = audit.Report

// A NodeReport is the part of a [Report] that describes one node, including
// whether it counts toward the quorum. See [audit.NodeReport].
type NodeReport = audit.NodeReport

// A Finding is a problem, warning or note from [Locker.Audit] about one node or
// the whole set. See [audit.Finding].
type Finding = audit.Finding

// A Severity classifies a [Finding] as a [Problem], a [Warning] or a [Note].
type Severity = audit.Severity

// Severities of audit findings, from most to least serious.
const (
	// Problem means that a node cannot vote, that a node violates an assumption
	// of the [Config], or that there is no quorum.
	Problem = audit.Problem
	// Warning means that locking works now but may fail later, or that the audit
	// could not complete a check.
	Warning = audit.Warning
	// Note marks a finding that is only informational.
	Note = audit.Note
)
