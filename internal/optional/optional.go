// Package optional names the methods that a lock's nodes and connections may have besides
// those of package node. Type assertions find them, also on custom nodes, so renaming one
// would still compile but disable it. Tests therefore assert which types implement them.
package optional

import (
	"context"

	"github.com/quorumlock/quorumlock/redlock/node"
)

// A Pipeliner is a node.Conn that can send a batch before earlier ones have their replies.
type Pipeliner interface {
	// Pipelines reports whether a batch that is sent now would be written at once.
	Pipelines() bool
}

// A Nudger is a node.Conn with its own way to make TCP retransmit a lost packet early.
type Nudger interface {
	// Nudge sends a health check. Unlike with Send, an error reply does not end the connection.
	Nudge(ctx context.Context) error
}

// An Idler is a node.Conn that can detect a disconnect while idle.
type Idler interface {
	// Idle blocks until the connection fails and returns the error, or returns nil when ctx
	// is done. Only Close may be called concurrently.
	Idle(ctx context.Context) error
}

// Traits holds what a connection knows of its server beyond node.Peer.
type Traits struct {
	NeedsReplicas bool // it rejects writes while too few replicas are connected (min-replicas-to-write)
	WritesAlone   bool // it can be replaced, and only NeedsReplicas would stop its writes in a partition
	Upstash       bool // it is Upstash, on which the last of two concurrent writes wins
}

// A Describer is a node.Conn that knows its server's Traits.
type Describer interface {
	Traits() Traits
}

// TraitsOf returns the Traits of conn's server, which are zero unless conn is a Describer.
func TraitsOf(conn node.Conn) Traits {
	if d, ok := conn.(Describer); ok {
		return d.Traits()
	}
	return Traits{}
}

// A MoveReporter is a node.Node that follows its host name to new addresses.
type MoveReporter interface {
	// OnFailedMove makes the node call report when it cannot follow. report must not block.
	OnFailedMove(report func(error))
}
