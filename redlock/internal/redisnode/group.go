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
	name        string // the node's name; if empty, it is named after its address
	fromURL     bool   // the node was created from a URL, not from the application's client
	failsOver   bool   // the master can be replaced
	needsTag    bool   // Config.KeyPrefix needs a hash tag, to keep all keys in one hash slot
	unsupported error  // why the node can never be used, or nil
	loginFix    string // advice for authentication errors: where the master's credentials belong

	directory *directory // the servers that findMaster queries; nil if a client does the lookup

	// findMaster returns the options for a connection to the current master. If it
	// is nil, the node's own options lead there.
	findMaster func(ctx context.Context, n *redisNode, limit time.Duration) (*redis.Options, error)
}
