package redisnode

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/redlock/node"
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
	needsStrict bool
	needsTag    bool  // the keys must share a cluster slot
	unsupported error // why the node can never be used

	// findMaster returns the options for a connection to the current master. If it
	// is nil, the node's own options lead there.
	findMaster func(ctx context.Context, n *redisNode, limit time.Duration) (*redis.Options, error)
}

// A clusterClient is a *redis.ClusterClient, or a type that embeds one.
type clusterClient interface {
	Options() *redis.ClusterOptions
	ReloadState(context.Context)
	MasterForKey(context.Context, string) (*redis.Client, error)
}

// FromClient returns a node for the master behind c, or nil if c is nil. If c is of
// an unsupported kind, [Bind] rejects the node.
func FromClient(c redis.UniversalClient) node.Node {
	if c == nil || c == (*redis.Client)(nil) || c == (*redis.ClusterClient)(nil) {
		return nil
	}
	var n *redisNode
	switch c := c.(type) {
	case interface{ Options() *redis.Options }:
		if n = newNode(c.Options()); n.discovery == viaSentinel {
			n.opts.Dialer = outlastDeadline(n.opts.Dialer)
		}
	case clusterClient:
		n = fromClusterClient(c)
	default:
		n = newNode(&redis.Options{})
		n.name = fmt.Sprintf("%T", c)
		n.unsupported = fmt.Errorf("FromClient does not support %T: pass a *redis.Client or *redis.ClusterClient; "+
			"for independent servers, such as the shards of a Ring, create one node for each with Redis", c)
	}
	n.needsStrict = true
	return n
}

type dialFunc = func(ctx context.Context, network, addr string) (net.Conn, error)

// sentinelPatience is how long a go-redis Sentinel client may take to find the
// master. It covers two rounds of its default timeouts and retries.
const sentinelPatience = time.Minute

// outlastDeadline returns a dialer that calls dial without its context's deadline.
// go-redis abandons an unresponsive sentinel only if its own timeouts expire first,
// and would otherwise ask the same one forever. Connect still returns on time.
func outlastDeadline(dial dialFunc) dialFunc {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		patient, cancel := context.WithTimeout(context.WithoutCancel(ctx), sentinelPatience)
		defer cancel()
		return dial(patient, network, addr)
	}
}

func fromClusterClient(c clusterClient) *redisNode {
	opts := c.Options()
	n := newNode(&redis.Options{DialTimeout: opts.DialTimeout})
	n.discovery, n.name = viaCluster, viaCluster
	if len(opts.Addrs) > 0 {
		n.name += ":" + opts.Addrs[0]
	}
	// A custom slot map usually describes servers that are not in cluster mode, as in
	// redis.NewFailoverClusterClient.
	if n.needsTag = opts.ClusterSlots == nil; !n.needsTag {
		n.discovery, n.name = viaSentinel, ""
		n.opts.Addr = failoverAddr
	}
	n.findMaster = func(ctx context.Context, n *redisNode, _ time.Duration) (*redis.Options, error) {
		c.ReloadState(ctx) // asynchronous, so a retry may be the first to see a new master
		master, err := c.MasterForKey(ctx, n.markerKey)
		if err != nil {
			return nil, err
		}
		return master.Options(), nil
	}
	return n
}

// A Binding describes the Locker that uses a node.
type Binding struct {
	Index     int    // position of the node in the Locker's list
	MarkerKey string // empty without Config.Strict
	OneSlot   bool   // Config.KeyPrefix has a hash tag
}

// Bind returns a node that reaches the same server as n, for the Locker that b
// describes. It returns an error if that Locker cannot use n. If n was not created
// by this package, Bind returns n.
func Bind(n node.Node, b Binding) (node.Node, error) {
	// Naming *redisNode here would link go-redis into programs without Redis nodes.
	if r, ok := n.(interface {
		bind(Binding) (node.Node, error)
	}); ok {
		return r.bind(b)
	}
	return n, nil
}

func (n *redisNode) bind(b Binding) (node.Node, error) {
	bound := *n
	bound.markerKey = b.MarkerKey
	if n.needsStrict && n.opts.Addr == failoverAddr { // go-redis does not reveal the master's name
		bound.name = fmt.Sprintf("%s-%d", viaSentinel, b.Index+1)
	}
	if err := bound.checkUsable(); err != nil {
		return nil, err
	}
	if n.needsTag && !b.OneSlot {
		return nil, errors.New("a cluster needs a hash tag in Config.KeyPrefix, such as {locks}:, to keep all keys in one slot")
	}
	return &bound, nil
}

// checkUsable returns an error if the node must not be connected to.
func (n *redisNode) checkUsable() error {
	if n.unsupported == nil && n.needsStrict && n.markerKey == "" {
		return errors.New("set Config.Strict to use FromClient, Sentinel or Cluster: without it, a failover can give a lock two holders")
	}
	return n.unsupported
}
