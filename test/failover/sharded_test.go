package failover

import (
	"context"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/harness/poll"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/internal/stored"
	"github.com/quorumlock/quorumlock/redlock"
)

const shardPrefix = "lock:"

// shardRules is the ACL that docs/operations.md gives for a Cluster, Fair and the commands.
var shardRules = strings.Replace(lockCommands, prefix, shardPrefix, 1) +
	" +cluster|info +cluster|slots +publish +subscribe resetchannels &quorumlock:* +config|get +scan"

// partialCoverage keeps a cluster serving while it replaces a master.
var partialCoverage = []string{"--cluster-require-full-coverage", "no"}

// shardConfig is like patientConfig, for shards.
func shardConfig() redlock.Config {
	cfg := patientConfig()
	cfg.KeyPrefix, cfg.Fair = shardPrefix, true
	return cfg
}

// A shardedCluster is a cluster whose lock clients use three shards, as a user with
// shardRules.
type shardedCluster struct {
	cluster
	admin map[*redisproc.Server]*redis.Client
}

func startShards(ctx context.Context, t testing.TB, o redisproc.ClusterOptions) shardedCluster {
	t.Helper()
	o.Args = slices.Concat(o.Args, []string{"--user", "locker", "on", ">" + secret}, strings.Fields(shardRules))
	c := shardedCluster{startCluster(ctx, t, o), map[*redisproc.Server]*redis.Client{}}
	for _, s := range c.Members() {
		c.admin[s] = connectWith(t, s, "", c.TLSConfig())
	}
	return c
}

// urlVia returns a URL that lists the given members.
func (c shardedCluster) urlVia(addrs ...string) string {
	u := url.URL{Scheme: "redis+cluster", User: url.UserPassword("locker", secret), Host: addrs[0]}
	query := url.Values{"shards": {"3"}, "addr": addrs[1:]}
	if c.TLSConfig() != nil {
		u.Scheme, query["skip_verify"] = "rediss+cluster", []string{"true"}
	}
	u.RawQuery = query.Encode()
	return u.String()
}

func (c shardedCluster) url() string { return c.urlVia(c.Addrs()...) }

// fromClient returns the nodes for a new client, which it closes at the end of the test.
func (c shardedCluster) fromClient(t testing.TB) []redlock.Node { return c.fromDistantClient(t, 0) }

// A distantConn delays each write.
type distantConn struct {
	net.Conn
	delay time.Duration
}

func (c distantConn) Write(b []byte) (int, error) {
	time.Sleep(c.delay)
	return c.Conn.Write(b)
}

// fromDistantClient is like fromClient, but adds delay to each round trip.
func (c shardedCluster) fromDistantClient(t testing.TB, delay time.Duration) []redlock.Node {
	o := &redis.ClusterOptions{Addrs: c.Addrs(), Username: "locker", Password: secret, TLSConfig: c.TLSConfig()}
	if dial := redis.NewDialer(&redis.Options{TLSConfig: o.TLSConfig, DialTimeout: time.Second}); delay > 0 {
		o.Dialer = func(ctx context.Context, network, addr string) (net.Conn, error) {
			conn, err := dial(ctx, network, addr)
			if err != nil {
				return nil, err
			}
			return distantConn{conn, delay}, nil
		}
	}
	client := redis.NewClusterClient(o)
	t.Cleanup(func() { client.Close() })
	return redlock.FromShards(client)
}

func parseNodes(t testing.TB, urls ...string) []redlock.Node {
	t.Helper()
	nodes, err := redlock.ParseNodes(urls...)
	must(t, err)
	return nodes
}

// masters returns the master of each of stored.Shards.
func (c shardedCluster) masters(ctx context.Context, t testing.TB) (masters []*redisproc.Server) {
	t.Helper()
	for _, shard := range stored.Shards {
		s, err := c.Master(ctx, shard.Tag)
		must(t, err)
		masters = append(masters, s)
	}
	return masters
}

// replicaOf returns the initial replica of an initial master, if each has one.
func (c shardedCluster) replicaOf(master *redisproc.Server) *redisproc.Server {
	members := c.Members()
	return members[len(members)/2+slices.Index(members, master)]
}

// waitForRole waits until s has the given role in a working cluster.
func (c shardedCluster) waitForRole(ctx context.Context, t testing.TB, s *redisproc.Server, role string) {
	t.Helper()
	poll.NoError(ctx, t, func() error {
		got, info := replicationInfo(ctx, c.admin[s], "role"), c.admin[s].ClusterInfo(ctx).Val()
		if got != role || !strings.Contains(info, "cluster_state:ok") {
			return fmt.Errorf("%s has the role %q, want %s:\n%s", s.Addr(), got, role, info)
		}
		return nil
	})
}

// waitForVoters waits until n nodes vote for l.
func waitForVoters(ctx context.Context, t testing.TB, l *redlock.Locker, n int) (report *redlock.Report) {
	t.Helper()
	poll.NoError(ctx, t, func() (err error) {
		if report, err = l.Audit(ctx); err == nil && report.Voters != n {
			err = fmt.Errorf("%d voters, want %d: %v", report.Voters, n, report.Findings)
		}
		return err
	})
	return report
}

func doNothing(context.Context, *redlock.Lease) error { return nil }
