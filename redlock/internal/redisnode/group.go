package redisnode

import (
	"context"
	"time"

	"github.com/redis/go-redis/v9"
)

// Values of node.Facts.Discovery.
const (
	viaSentinel = "sentinel"
	viaCluster  = "cluster"
)

// failoverAddr is the address in the options of every go-redis Sentinel client.
const failoverAddr = "FailoverClient"

// A group describes a node whose master can be replaced. Each connection looks up
// the master again, and ends when that server stops accepting writes.
type group struct {
	name        string // if empty, the node is named after its address
	fromURL     bool
	failsOver   bool   // the Locker's mode must allow failover
	needsTag    bool   // the keys must share a cluster slot
	unsupported error  // why the node can never be used
	loginFix    string // where the master's credentials belong, if that is not obvious

	directory *directory // where findMaster looks; nil if it asks a client

	// findMaster returns the options for a connection to the current master. If it
	// is nil, the node's own options lead there.
	findMaster func(ctx context.Context, n *redisNode, limit time.Duration) (*redis.Options, error)
}
