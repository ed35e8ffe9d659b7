// Package cluster starts the nodes of a benchmark, or attaches to running ones, and inspects their
// keys. A cluster here is any set of nodes, not a Redis Cluster.
//
// Nodes are embedded (in this process), spawned (child processes), Compose containers or remote
// (the user's URLs). An inspection scans a node for the keys under one run's prefix. It tells locks
// from auxiliary keys, such as fence counters, which may outlive their locks.
package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/embedded"
	"github.com/quorumlock/quorumlock/internal/harness/history"
	"github.com/quorumlock/quorumlock/internal/harness/nodes"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/internal/redisaddr"
	"github.com/quorumlock/quorumlock/internal/stored"
	"github.com/quorumlock/quorumlock/quorum"
)

const (
	// ConnectTimeout limits the time to connect to a node and identify it.
	ConnectTimeout = 3 * time.Second
	// inspectTimeout limits Inspect. It is enough to scan many millions of keys.
	inspectTimeout = 30 * time.Second
)

// ErrUnidentified marks the error of a node that denies INFO. Its text is the remedy.
var ErrUnidentified = errors.New("permit INFO, or pass -allow-unidentified")

// serverAdvice is the remedy for spawn:N on a machine without a server.
const serverAdvice = `install Redis or Valkey, as with "apt install redis-server" or "brew install redis"; ` +
	"or use -nodes embedded:5, which needs only Go, but gives no real figures and cannot run a drill"

// Cluster is a set of running nodes.
type Cluster struct {
	URLs      []string      // the URL at which lockers reach each node
	Nodes     []*nodes.Node // for fault injection; nil if the nodes are embedded or remote
	ClockLead time.Duration // how early an embedded node may expire a key, or 0; lockers allow for it as drift

	AllowUnidentified bool // if set, a node that denies INFO passes Inspect, as an "unknown server"

	connector cli.Connector  // finds each node's master, and holds the TLS certificates
	stop      []func() error // cleanup functions, called in reverse order
}

// Start starts the nodes of set, or attaches to them if they already run. If onDisk is
// set, spawned nodes persist every write. On success, the caller must call Close.
func Start(ctx context.Context, set cli.NodeSet, onDisk bool) (c *Cluster, err error) {
	c = new(Cluster)
	defer func() {
		if err != nil {
			err = errors.Join(err, c.Close())
		}
	}()
	switch set.Kind {
	case cli.KindRemote:
		c.URLs, c.connector.Certificates = set.URLs, set.Certificates
	case cli.KindCompose:
		composed, err := nodes.Composed(ctx, set.Project)
		for _, n := range composed {
			c.addNode(ctx, n)
		}
		return c, err
	case cli.KindEmbedded:
		c.ClockLead = embedded.Tick
		for range set.Count {
			e, err := embedded.Start(embedded.Options{})
			if err != nil {
				return c, err
			}
			c.URLs, c.stop = append(c.URLs, "redis://"+e.Addr().String()), append(c.stop, e.Close)
		}
	case cli.KindSpawn:
		if named := os.Getenv("REDIS_SERVER"); stored.Excerpt(named) != named { // Find would quote all of it
			return c, fmt.Errorf("REDIS_SERVER: %q has a control character", stored.Excerpt(named))
		}
		if _, err := redisproc.Find(); err != nil {
			return c, fmt.Errorf("%w: %s", err, serverAdvice)
		}
		for i := range set.Count {
			n, err := nodes.Start(ctx, nodes.Processes{}, onDisk)
			if err != nil {
				return c, fmt.Errorf("node %d of %d: %w", i+1, set.Count, err)
			}
			c.addNode(ctx, n)
		}
	}
	return c, nil
}

// addNode adds n to the cluster, which then closes it even if ctx is canceled.
func (c *Cluster) addNode(ctx context.Context, n *nodes.Node) {
	c.Nodes, c.URLs = append(c.Nodes, n), append(c.URLs, "redis://"+n.Addr())
	c.stop = append(c.stop, func() error { return n.Close(context.WithoutCancel(ctx)) })
}

// Close stops the nodes and proxies that this process started.
func (c *Cluster) Close() error {
	var errs []error
	for _, stop := range slices.Backward(c.stop) {
		errs = append(errs, stop())
	}
	return errors.Join(errs...)
}

// AddProxies puts a proxy in front of each node and points c.URLs at the proxies. If rtt is not
// empty, the proxy of node i adds rtt[i%len(rtt)] to each round trip.
func (c *Cluster) AddProxies(rtt []time.Duration) error {
	through := make([]string, len(c.URLs))
	for i, u := range c.URLs {
		p, err := redisproc.NewProxy(strings.TrimPrefix(u, "redis://"))
		if err != nil {
			return err
		}
		p.Lag(addedRTT(rtt, i))
		if c.Nodes != nil {
			c.Nodes[i].Proxy, c.Nodes[i].Far = p, addedRTT(rtt, i)
		}
		through[i] = "redis://" + p.Addr()
		c.stop = append(c.stop, func() error { p.Close(); return nil })
	}
	c.URLs = through
	return nil
}

// addedRTT returns the round-trip delay that a node's proxy adds. The nodes get the values of rtt in rotation.
func addedRTT(rtt []time.Duration, node int) time.Duration {
	if len(rtt) == 0 {
		return 0
	}
	return rtt[node%len(rtt)]
}

// NodeState is the result of inspecting one node.
type NodeState struct {
	URL    string   // node address with the password redacted
	Server string   // server version, such as "redis 7.0.15"
	Keys   []string // lock keys under the inspected prefix
	Err    error    // why the inspection failed

	ShortestTTL time.Duration // shortest remaining TTL of the lock keys found, or zero if none is known
	Scanned     time.Time     // when the inspection ended

	auxiliary []string // the auxiliary keys found, such as fence counters, for DeleteAuxiliary
}

// Inspect queries all nodes directly and concurrently for their server version and
// their keys that start with prefix. The results are in the order of the nodes. If one
// is a whole Redis Cluster, prefix must have a hash tag.
func (c *Cluster) Inspect(ctx context.Context, prefix string) []NodeState {
	all := cli.ListNodes(c.URLs)
	found := make([]NodeState, len(all))
	cli.FanOut(len(all), func(i int) error {
		found[i] = c.InspectNode(ctx, all[i], prefix)
		return nil
	})
	return found
}

// InspectNode queries n for its server version and its keys that start with prefix.
func (c *Cluster) InspectNode(ctx context.Context, n cli.Node, prefix string) NodeState {
	s := NodeState{URL: n.String()}
	s.Err = c.fillState(ctx, n, prefix, &s)
	s.Scanned = time.Now()
	return s
}

// fillState inspects n, and sets all fields of s except URL, Err and Scanned.
func (c *Cluster) fillState(ctx context.Context, n cli.Node, prefix string, s *NodeState) error {
	scanCtx, cancel := context.WithTimeout(ctx, inspectTimeout)
	defer cancel()
	connectCtx, cancel := context.WithTimeout(ctx, ConnectTimeout)
	defer cancel()
	d, err := c.NewMasterClient(connectCtx, n, prefix)
	if err != nil {
		return err
	}
	defer d.Close()
	defer context.AfterFunc(ctx, func() { d.Close() })() // a read ignores cancellation, so interrupt it
	s.Server, err = d.Name(connectCtx)
	switch denied := deniesInfo(err); {
	case denied && c.AllowUnidentified:
		s.Server = "unknown server"
	case denied:
		return fmt.Errorf("%w (%w)", err, ErrUnidentified)
	case err != nil:
		return c.connector.Explain(err, n.URL, d.Options())
	}
	s.Keys, s.auxiliary, s.ShortestTTL, err = scanKeys(scanCtx, d, prefix+n.Shard.Tag)
	for j, key := range s.Keys {
		s.Keys[j], _ = n.Shard.RemoveTag(key)
	}
	return err
}

// deniesInfo reports whether err rejects INFO itself, not a command that precedes it on a new connection.
func deniesInfo(err error) bool {
	denied := redis.HasErrorPrefix(err, "NOPERM") || redis.HasErrorPrefix(err, "unknown command")
	return denied && !strings.Contains(err.Error(), "'select'") && !strings.Contains(err.Error(), "'client")
}

// DeleteAuxiliary deletes the auxiliary keys that Inspect found. It ignores errors, because they expire anyway.
func (c *Cluster) DeleteAuxiliary(ctx context.Context, found []NodeState) {
	all := cli.ListNodes(c.URLs)
	for i, s := range found {
		if len(s.auxiliary) == 0 {
			continue
		}
		d, err := c.NewMasterClient(ctx, all[i], s.auxiliary[0])
		if err != nil {
			continue
		}
		for some := range slices.Chunk(s.auxiliary, 1000) {
			d.Del(ctx, some...)
		}
		d.Close()
	}
}

// NewMasterClient returns a client, independent of any locker, for the current master of key on n,
// which may be one server, a Sentinel group or a Redis Cluster.
func (c *Cluster) NewMasterClient(ctx context.Context, n cli.Node, key string) (nodes.Direct, error) {
	masters, err := c.connector.FindMasters(ctx, n, key)
	if err != nil {
		return nodes.Direct{}, err
	}
	masters[0].DialTimeout = ConnectTimeout
	masters[0].Protocol = cmp.Or(masters[0].Protocol, 2) // as in cli.NewClient
	return nodes.Reach(masters[0]), nil
}

// NewClient returns a client for one server that is independent of any locker.
func NewClient(nodeURL string, certs redisaddr.Certificates) (nodes.Direct, error) {
	opts, err := redis.ParseURL(nodeURL)
	if err != nil {
		return nodes.Direct{}, fmt.Errorf("invalid node URL %s", cli.RedactURL(nodeURL))
	}
	if err := certs.Apply(opts.TLSConfig); err != nil {
		return nodes.Direct{}, err
	}
	opts.DialTimeout = ConnectTimeout
	opts.Protocol = cmp.Or(opts.Protocol, 2) // as in cli.NewClient
	return nodes.Reach(opts), nil
}

// Leftovers returns the lock keys in found, node by node, and the nodes whose inspection failed.
func Leftovers(found []NodeState) (keys []history.Left, failed []NodeState) {
	for _, s := range found {
		if s.Err != nil {
			failed = append(failed, s)
		}
		for _, k := range s.Keys {
			keys = append(keys, history.Left{Node: s.URL, Key: k})
		}
	}
	return keys, failed
}

// Unreachable returns the indexes of the nodes in found that did not reply, not even with an error.
func Unreachable(found []NodeState) (indexes []int) {
	for i, s := range found {
		if _, replied := errors.AsType[redis.Error](s.Err); s.Err != nil && !replied {
			indexes = append(indexes, i)
		}
	}
	return indexes
}

// CheckUsable returns an error if a benchmark must not start: a node already has a lock key under
// the inspected prefix, or no majority of the nodes is reachable.
func CheckUsable(found []NodeState) error {
	keys, notAsked := Leftovers(found)
	if len(keys) > 0 {
		return fmt.Errorf("run not started: %s already has key %q under this run's prefix; the key was not modified", keys[0].Node, keys[0].Key)
	}
	reachable := len(found) - len(Unreachable(found))
	if need := quorum.Majority(len(found)); reachable < need {
		errs := []error{fmt.Errorf("no quorum: %d of %d nodes reachable, need %d", reachable, len(found), need)}
		for _, s := range notAsked {
			errs = append(errs, fmt.Errorf("%s: %w", s.URL, s.Err))
		}
		return errors.Join(errs...)
	}
	return nil
}
