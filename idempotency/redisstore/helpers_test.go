package redisstore_test

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/fingerprint"
	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
)

// hang is the timeout after which a test is considered stuck.
const hang = time.Minute

const (
	lease     = time.Minute
	retention = time.Hour
)

var (
	order    = idempotency.Key{Operation: "orders", Principal: "u1001", Value: "req-001"}
	printOfX = fingerprint.Print("v1:x")
	asked    = idempotency.Request{Key: order, Fingerprint: printOfX}
)

func serve(t testing.TB, args ...string) *redisproc.Server {
	t.Helper()
	return redisproc.StartForTest(t, redisproc.Options{Args: args}).Server
}

func dial(t testing.TB, addr string) *redis.Client {
	t.Helper()
	client := redis.NewClient(&redis.Options{Addr: addr, ContextTimeoutEnabled: true})
	t.Cleanup(func() { client.Close() })
	return client
}

func claim(owner idempotency.Token) idempotency.ClaimRequest {
	return idempotency.ClaimRequest{
		Key: order, Fingerprint: printOfX, Owner: owner, Lease: lease, Retention: retention, Holder: "host/1",
	}
}

// guard returns a Guard whose StoreTimeout allows for a busy machine. The first try of
// a call gets half of it, and the pauses between tries grow with it.
func guard(t testing.TB, s idempotency.Store, c idempotency.Config) *idempotency.Guard {
	t.Helper()
	c.StoreTimeout = 6 * time.Second
	g, err := idempotency.New(s, c)
	if err != nil {
		t.Fatal(err)
	}
	return g
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// elapse returns a function that simulates the passage of time by reducing a
// record's timestamps and TTL.
func elapse(client redis.UniversalClient) func(context.Context, idempotency.Key, time.Duration) error {
	back := redis.NewScript(`
		local left = redis.call('PTTL', KEYS[1]) - ARGV[1]
		if left <= 0 then
			return redis.call('DEL', KEYS[1])
		end
		for _, field in ipairs({'lu', 'sa'}) do
			if redis.call('HEXISTS', KEYS[1], field) == 1 then
				redis.call('HINCRBY', KEYS[1], field, -ARGV[1])
			end
		end
		return redis.call('PEXPIRE', KEYS[1], left)`)
	return func(ctx context.Context, k idempotency.Key, d time.Duration) error {
		return back.Run(ctx, client, []string{"idem:" + k.String()}, d.Milliseconds()).Err()
	}
}

func forget(client redis.UniversalClient) func(context.Context, idempotency.Key) error {
	return func(ctx context.Context, k idempotency.Key) error {
		return client.Del(ctx, "idem:"+k.String()).Err()
	}
}

// member starts a single-node cluster and returns a client for it.
func member(t *testing.T) *redis.ClusterClient {
	t.Helper()
	client, _ := cluster(t, 1)
	return client
}

// cluster starts a cluster with the given number of masters and assigns all
// slots to the first. It returns a cluster client and a client for each master.
func cluster(t *testing.T, masters int) (*redis.ClusterClient, []*redis.Client) {
	t.Helper()
	redisproc.Require(t)
	ctx, cancel := context.WithTimeout(t.Context(), hang)
	defer cancel()
	var nodes []*redis.Client
	for range masters {
		nodes = append(nodes, dial(t, redisproc.StartForTest(t, redisproc.Options{Cluster: true}).Addr()))
	}
	slots := make([]int, 16384)
	for i := range slots {
		slots[i] = i
	}
	must(t, nodes[0].ClusterAddSlots(ctx, slots...).Err())
	host, port, _ := net.SplitHostPort(nodes[0].Options().Addr)
	for _, other := range nodes[1:] {
		must(t, other.ClusterMeet(ctx, host, port).Err())
	}
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for _, node := range nodes {
		for up := false; !up; <-tick.C {
			info, err := node.ClusterInfo(ctx).Result()
			must(t, err)
			up = strings.Contains(info, "cluster_state:ok") && strings.Contains(info, fmt.Sprint("cluster_known_nodes:", masters))
		}
	}
	client := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{nodes[0].Options().Addr}, ContextTimeoutEnabled: true})
	t.Cleanup(func() { client.Close() })
	return client, nodes
}

// spreadCluster starts a cluster whose three masters share the slots. It returns a cluster client
// and a client for each master.
func spreadCluster(t *testing.T) (*redis.ClusterClient, []*redis.Client) {
	t.Helper()
	redisproc.Require(t)
	ctx, cancel := context.WithTimeout(t.Context(), hang)
	defer cancel()
	c, err := redisproc.StartCluster(ctx, redisproc.ClusterOptions{Replicas: -1, NodeTimeout: hang})
	must(t, err)
	t.Cleanup(func() { c.Close() })
	var masters []*redis.Client
	for _, addr := range c.Addrs() {
		masters = append(masters, dial(t, addr))
	}
	client := redis.NewClusterClient(&redis.ClusterOptions{Addrs: c.Addrs(), ContextTimeoutEnabled: true})
	t.Cleanup(func() { client.Close() })
	return client, masters
}

// ring starts two servers. It returns a Ring of them and a client for each.
func ring(t *testing.T) (*redis.Ring, []*redis.Client) {
	t.Helper()
	a, b := serve(t).Addr(), serve(t).Addr()
	client := redis.NewRing(&redis.RingOptions{Addrs: map[string]string{"a": a, "b": b}, ContextTimeoutEnabled: true})
	t.Cleanup(func() { client.Close() })
	return client, []*redis.Client{dial(t, a), dial(t, b)}
}

// info returns the named field from a section of the server's INFO reply.
func info(t *testing.T, client *redis.Client, section, name string) string {
	t.Helper()
	text, err := client.Info(t.Context(), section).Result()
	must(t, err)
	for line := range strings.Lines(text) {
		if value, ok := strings.CutPrefix(strings.TrimSpace(line), name+":"); ok {
			return value
		}
	}
	return ""
}

// answers returns a Func that increments runs, if not nil, and returns text.
func answers(runs *atomic.Int32, text string) idempotency.Func {
	return func(context.Context, *idempotency.Execution) (idempotency.Result, error) {
		if runs != nil {
			runs.Add(1)
		}
		return idempotency.Result{Response: []byte(text)}, nil
	}
}
