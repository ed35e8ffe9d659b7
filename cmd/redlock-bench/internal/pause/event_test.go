package pause

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/harness/poll"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/internal/stored"
	"github.com/quorumlock/quorumlock/redlock"
)

// failureTimeout is how long Sentinel and Cluster wait before they replace a master.
const failureTimeout = 2 * time.Second

// peerTag puts the peers' keys in the first slot of FromShards.
var peerTag = stored.Shards[0].Tag

// times holds the durations that tests shorten.
type times struct {
	ttl, maxTTL time.Duration
	spacing     time.Duration // between the failovers of an upgrade
	settle      time.Duration // how long to keep measuring after an event
}

// An event is one row of the table.
type event struct {
	name  string
	start func(ctx context.Context, t testing.TB, d *deployment)

	// fault returns once the fault has occurred, and fails the test if it has not. If it is
	// nil, the event is the first use of the servers.
	fault func(ctx context.Context, t testing.TB, d *deployment)

	refused bool // the default mode must grant no lock
}

var (
	flush  = event{name: "flush", start: startServer, fault: flushServer}
	events = []event{
		{name: "new server", start: startServer},
		{name: "evicting cache", start: startCache, refused: true},
		{name: "restart", start: startServer, fault: restartServer},
		flush,
		{name: "Sentinel master killed", start: startSentinels, fault: killSentinelMaster},
		{name: "Cluster master killed", start: startCluster, fault: killClusterMaster},
		{name: "Cluster upgrade", start: startCluster, fault: upgradeCluster},
	}
)

// A deployment holds the servers of one event. Exactly one of its pointers is set.
type deployment struct {
	times
	server  *redisproc.TestServer
	group   *redisproc.SentinelGroup
	cluster *redisproc.Cluster
}

func (d *deployment) defaultConfig() redlock.Config {
	return redlock.Config{TTL: d.ttl, MaxTTL: d.maxTTL}
}

func (d *deployment) bestEffortConfig() redlock.Config {
	return redlock.Config{BestEffort: true, TTL: d.ttl, MaxTTL: d.maxTTL}
}

// nodes returns quorumlock's nodes, from a new go-redis client with default options.
func (d *deployment) nodes(t testing.TB) []redlock.Node {
	var c redis.UniversalClient
	t.Cleanup(func() { c.Close() })
	switch {
	case d.cluster != nil:
		c = redis.NewClusterClient(&redis.ClusterOptions{Addrs: d.cluster.Addrs()})
		return redlock.FromShards(c)
	case d.group != nil:
		c = redis.NewFailoverClient(&redis.FailoverOptions{MasterName: d.group.MasterName(), SentinelAddrs: d.group.SentinelAddrs()})
	default:
		c = redis.NewClient(&redis.Options{Addr: d.server.Addr()})
	}
	return []redlock.Node{redlock.FromClient(c)}
}

// provision waits until every node votes in the default mode, so that no first quarantine adds to
// a fault.
func (d *deployment) provision(ctx context.Context, t testing.TB) {
	nodes := d.nodes(t)
	poll.NoError(ctx, t, func() error { return redlock.InitUnused(ctx, nodes, d.defaultConfig()) })
	poll.NoError(ctx, t, func() error {
		r, err := redlock.Audit(ctx, nodes, d.defaultConfig())
		if err == nil && r.Voters < len(nodes) {
			return fmt.Errorf("%d of %d nodes vote", r.Voters, len(nodes))
		}
		return err
	})
}

// checkRefused waits until the default mode excludes the only node for a reason that does not pass.
func (d *deployment) checkRefused(ctx context.Context, t testing.TB) {
	nodes := d.nodes(t)
	poll.NoError(ctx, t, func() error {
		r, err := redlock.Audit(ctx, nodes, d.defaultConfig())
		if err == nil && (r.Nodes[0].Facts == nil || r.Nodes[0].Votes || r.Nodes[0].QuarantinedS > 0) {
			return fmt.Errorf("the node is not refused: %+v", r.Nodes[0])
		}
		return err
	})
}

func startServer(_ context.Context, t testing.TB, d *deployment) {
	d.server = redisproc.StartForTest(t, redisproc.Options{})
}

func startCache(_ context.Context, t testing.TB, d *deployment) {
	d.server = redisproc.StartForTest(t, redisproc.Options{Args: []string{"--maxmemory", "100mb", "--maxmemory-policy", "volatile-lru"}})
}

func startSentinels(ctx context.Context, t testing.TB, d *deployment) {
	g, err := redisproc.StartSentinelGroup(ctx, redisproc.SentinelOptions{DownAfter: failureTimeout, Args: []string{"--min-replicas-to-write", "1"}})
	must(t, err)
	t.Cleanup(func() { g.Close() })
	d.group = g
}

func startCluster(ctx context.Context, t testing.TB, d *deployment) {
	c, err := redisproc.StartCluster(ctx, redisproc.ClusterOptions{NodeTimeout: failureTimeout, Args: []string{"--cluster-require-full-coverage", "no"}})
	must(t, err)
	t.Cleanup(func() { c.Close() })
	d.cluster = c
}

func restartServer(ctx context.Context, t testing.TB, d *deployment) {
	loseData(t, d.server, func() { must(t, d.server.Restart(ctx, redisproc.Wipe)) })
}

func flushServer(_ context.Context, t testing.TB, d *deployment) {
	loseData(t, d.server, func() { d.server.Do("flushall") })
}

// loseData calls fault, and checks that it deletes a key from s.
func loseData(t testing.TB, s *redisproc.TestServer, fault func()) {
	s.Do("set", "canary", 1)
	fault()
	if s.Has("canary") {
		t.Fatal("the server kept its data")
	}
}

func killSentinelMaster(ctx context.Context, t testing.TB, d *deployment) {
	old, err := d.group.Master(ctx)
	must(t, err)
	must(t, old.Kill())
	_, err = d.group.WaitNewMaster(ctx, old)
	must(t, err)
}

func killClusterMaster(ctx context.Context, t testing.TB, d *deployment) {
	old, err := d.cluster.Master(ctx, peerTag)
	must(t, err)
	must(t, old.Kill())
	_, err = d.cluster.WaitNewMaster(ctx, peerTag, old)
	must(t, err)
}

// upgradeCluster replaces each master by its replica with CLUSTER FAILOVER.
func upgradeCluster(ctx context.Context, t testing.TB, d *deployment) {
	next := time.Now()
	for _, shard := range stored.Shards {
		sleep(ctx, time.Until(next))
		next = time.Now().Add(d.spacing)
		old, err := d.cluster.Master(ctx, shard.Tag)
		must(t, err)
		poll.NoError(ctx, t, func() error { return failOver(ctx, d.cluster, shard.Tag, old) })
	}
}

// failOver makes one attempt to replace old as the master of key.
func failOver(ctx context.Context, c *redisproc.Cluster, key string, old *redisproc.Server) error {
	ctx, cancel := context.WithTimeout(ctx, 6*time.Second) // Redis abandons a failover after 5 s
	defer cancel()
	replicas, err := c.Replicas(ctx, old)
	for _, s := range replicas {
		replica := redis.NewClient(&redis.Options{Addr: s.Addr()})
		defer replica.Close()
		err = replica.ClusterFailover(ctx).Err()
	}
	// Wait even after an error: an earlier attempt may have succeeded late.
	if _, waitErr := c.WaitNewMaster(ctx, key, old); waitErr != nil {
		return errors.Join(err, waitErr)
	}
	return nil
}
