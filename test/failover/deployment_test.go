package failover

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/harness/poll"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/test/cluster/client"
)

const (
	prefix = "{locks}:"

	// failureTimeout is how long servers wait before they replace a master.
	failureTimeout = 2 * time.Second
	// never is a failure timeout for groups that must not fail over on their own.
	never = 10 * time.Minute
)

// fencedConfig returns settings with a quarantine of five seconds.
func fencedConfig() redlock.Config {
	return redlock.Config{
		Fenced: true, KeyPrefix: prefix,
		TTL: time.Second, MaxTTL: 3 * time.Second, NodeTimeout: 250 * time.Millisecond,
	}
}

// patientConfig returns settings that tolerate a busy machine. Its quarantine is
// long, so the nodes should be provisioned.
func patientConfig() redlock.Config {
	cfg := fencedConfig()
	cfg.TTL, cfg.MaxTTL, cfg.NodeTimeout = 10*time.Second, 30*time.Second, 2500*time.Millisecond
	return cfg
}

// A deployment is a Sentinel group or a cluster without passwords or TLS.
type deployment interface {
	Members() []*redisproc.Server
	url() string
	newClient() redis.UniversalClient
	// master waits until the keys with prefix have a master other than old, which
	// may be nil.
	master(ctx context.Context, t testing.TB, old *redisproc.Server) *redisproc.Server
}

type sentinelGroup struct{ *redisproc.SentinelGroup }

func startSentinels(ctx context.Context, t testing.TB, o redisproc.SentinelOptions) sentinelGroup {
	t.Helper()
	o.DownAfter = cmp.Or(o.DownAfter, failureTimeout)
	g, err := redisproc.StartSentinelGroup(ctx, o)
	must(t, err)
	t.Cleanup(func() { g.Close() })
	return sentinelGroup{g}
}

// minReplicas returns server arguments that limit how long an isolated master
// accepts writes, unless it is paused.
func minReplicas(maxLagSeconds int) []string {
	return []string{"--min-replicas-to-write", "1", "--min-replicas-max-lag", fmt.Sprint(maxLagSeconds)}
}

// anyLag satisfies clients, which require min-replicas-to-write, but counts a silent
// replica for longer than a test lasts.
var anyLag = minReplicas(int(never.Seconds()))

// setOnAll changes a setting on all servers.
func setOnAll(ctx context.Context, t testing.TB, servers []*redisproc.Server, name, value string) {
	t.Helper()
	for _, s := range servers {
		must(t, connect(t, s).ConfigSet(ctx, name, value).Err())
	}
}

func sentinelURL(name string, addrs ...string) string {
	return "redis+sentinel://" + addrs[0] + strings.Join(append([]string{"?master_name=" + name}, addrs[1:]...), "&addr=")
}

func (g sentinelGroup) url() string { return sentinelURL(g.MasterName(), g.SentinelAddrs()...) }

func (g sentinelGroup) options() *redis.FailoverOptions {
	return &redis.FailoverOptions{MasterName: g.MasterName(), SentinelAddrs: g.SentinelAddrs(), TLSConfig: g.TLSConfig()}
}

func (g sentinelGroup) newClient() redis.UniversalClient { return redis.NewFailoverClient(g.options()) }

func (g sentinelGroup) master(ctx context.Context, t testing.TB, old *redisproc.Server) *redisproc.Server {
	t.Helper()
	s, err := g.WaitNewMaster(ctx, old)
	must(t, err)
	return s
}

// setDownAfter changes how long the sentinels wait before they replace a master.
func (g sentinelGroup) setDownAfter(ctx context.Context, t testing.TB, d time.Duration) {
	t.Helper()
	for _, s := range g.Sentinels() {
		must(t, connect(t, s).Do(ctx, "sentinel", "set", g.MasterName(), "down-after-milliseconds", d.Milliseconds()).Err())
	}
}

type cluster struct{ *redisproc.Cluster }

func startCluster(ctx context.Context, t testing.TB, o redisproc.ClusterOptions) cluster {
	t.Helper()
	o.NodeTimeout = cmp.Or(o.NodeTimeout, failureTimeout)
	c, err := redisproc.StartCluster(ctx, o)
	must(t, err)
	t.Cleanup(func() { c.Close() })
	return cluster{c}
}

func clusterURL(seeds []string) string {
	return "redis+cluster://" + seeds[0] + "?addr=" + strings.Join(seeds[1:], "&addr=")
}

func (c cluster) url() string { return clusterURL(c.Addrs()) }

func (c cluster) newClient() redis.UniversalClient {
	return redis.NewClusterClient(&redis.ClusterOptions{Addrs: c.Addrs()})
}

func (c cluster) master(ctx context.Context, t testing.TB, old *redisproc.Server) *redisproc.Server {
	t.Helper()
	s, err := c.WaitNewMaster(ctx, prefix, old)
	must(t, err)
	return s
}

// otherMaster returns an initial master other than s.
func (c cluster) otherMaster(s *redisproc.Server) *redisproc.Server {
	if c.Members()[0] == s {
		return c.Members()[1]
	}
	return c.Members()[0]
}

func startServer(t testing.TB) *redisproc.Server {
	t.Helper()
	return redisproc.StartForTest(t, redisproc.Options{}).Server
}

// connect returns a client for one server.
func connect(t testing.TB, s *redisproc.Server) *redis.Client { return connectWith(t, s, "", nil) }

func connectWith(t testing.TB, s *redisproc.Server, password string, config *tls.Config) *redis.Client {
	c := redis.NewClient(&redis.Options{Addr: s.Addr(), Password: password, TLSConfig: config, MaxRetries: -1, DialerRetries: 1})
	t.Cleanup(func() { c.Close() })
	return c
}

// fromClient returns the node for c, and closes c at the end of the test.
func fromClient(t testing.TB, c redis.UniversalClient) redlock.Node {
	t.Cleanup(func() { c.Close() })
	return redlock.FromClient(c)
}

func fromURL(t testing.TB, url string) redlock.Node {
	t.Helper()
	nodes, err := redlock.ParseNodes(url)
	must(t, err)
	return nodes[0]
}

// bothWays returns a new node for d from a client, and one from a URL.
func bothWays(t testing.TB, d deployment) map[string]redlock.Node {
	t.Helper()
	return map[string]redlock.Node{"client": fromClient(t, d.newClient()), "url": fromURL(t, d.url())}
}

func newLocker(t testing.TB, cfg redlock.Config, nodes ...redlock.Node) *redlock.Locker {
	t.Helper()
	l, err := redlock.New(nodes, cfg)
	must(t, err)
	t.Cleanup(func() { closeLocker(l) })
	return l
}

// closeLocker closes l without waiting long for nodes that are down.
func closeLocker(l *redlock.Locker) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	l.Close(ctx)
}

// provision spares unused nodes their first quarantine.
func provision(ctx context.Context, t testing.TB, cfg redlock.Config, nodes ...redlock.Node) {
	t.Helper()
	cfg.Fenced = false // saves InitUnused's delay
	poll.NoError(ctx, t, func() error { return redlock.InitUnused(ctx, nodes, cfg) })
}

// lockOnce waits for a lock and releases it.
func lockOnce(ctx context.Context, t testing.TB, l *redlock.Locker) {
	t.Helper()
	lease, err := l.Acquire(ctx, t.Name())
	must(t, err)
	lease.Release(ctx) // the key expires if this times out
}

// watchWrites keeps writing to old and watches the other members of d for a
// promotion. The function that it returns waits until old rejects a write and
// master has been promoted. It returns how much later than the promotion old last
// accepted a write, which is negative if it stopped earlier.
func watchWrites(ctx context.Context, t testing.TB, d deployment, old *redisproc.Server) func(master *redisproc.Server) time.Duration {
	var (
		mu       sync.Mutex // guards the variables below
		accepted time.Duration
		rejects  bool
		promoted = map[*redisproc.Server]time.Duration{}
	)
	watching, stop := context.WithCancel(ctx)
	var watchers sync.WaitGroup
	for _, s := range d.Members() {
		c := connect(t, s)
		watchers.Go(func() {
			for done := false; !done && pause(watching, 20*time.Millisecond); {
				if s == old {
					err := c.Set(watching, prefix+"write", 1, time.Second).Err()
					mu.Lock()
					rejects = err != nil
					if !rejects {
						accepted = client.Now()
					}
					mu.Unlock()
				} else if strings.Contains(c.Info(watching, "replication").Val(), "role:master") {
					done = true
					mu.Lock()
					promoted[s] = client.Now()
					mu.Unlock()
				}
			}
		})
	}
	t.Cleanup(func() { stop(); watchers.Wait() })
	wait := func(check func() bool, what string) {
		t.Helper()
		poll.NoError(ctx, t, func() error {
			mu.Lock()
			defer mu.Unlock()
			if !check() {
				return fmt.Errorf("waiting until %s", what)
			}
			return nil
		})
	}
	wait(func() bool { return accepted != 0 }, "the master accepts writes")
	return func(master *redisproc.Server) time.Duration {
		t.Helper()
		wait(func() bool { return rejects && promoted[master] != 0 }, "the old master rejects writes")
		stop()
		watchers.Wait()
		return (accepted - promoted[master]).Round(10 * time.Millisecond)
	}
}
