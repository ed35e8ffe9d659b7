package redisnode

import (
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/internal/redisaddr"
	"github.com/quorumlock/quorumlock/internal/stored"
	"github.com/quorumlock/quorumlock/redlock/node"
)

func TestShardFollowsItsSlot(t *testing.T) {
	redisproc.RequireStrict(t)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	ctx := t.Context()
	c, err := redisproc.StartCluster(ctx, redisproc.ClusterOptions{Replicas: -1, NodeTimeout: time.Minute})
	must(err)
	defer c.Close()
	connect := func() *redisConn {
		addr := redisaddr.Address{Sharded: true, Cluster: &redis.ClusterOptions{Addrs: c.Addrs()[2:], DialTimeout: time.Minute}}
		n, err := Bind(FromAddress(addr)[0], Binding{NeedsMarker: always})
		must(err)
		conn, err := n.Connect(ctx, time.Minute)
		must(err)
		t.Cleanup(func() { conn.Close() })
		return conn.(*redisConn)
	}

	var outdated node.FairConn = connect()
	must(c.MoveSlot(ctx, stored.Shards[0].Tag, c.Members()[1]))
	if err := outdated.Subscribe(ctx, stored.ChannelPrefix+"c"); !redis.HasErrorPrefix(err, "MOVED") {
		t.Errorf("subscribing on the previous master: %v, want MOVED", err)
	}

	// After an atomic slot migration, Redis reports the earlier size.
	asked := connect()
	for _, step := range [][2]string{{"-cluster", "1"}, {"+cluster", "3"}} {
		must(asked.conn.ACLSetUser(ctx, "default", step[0]).Err())
		fields, err := asked.parseClusterInfo(ctx, "cluster_state:ok\r\ncluster_size:1\r\ncluster_known_nodes:3\r\n")
		if err != nil || fields["cluster_size"] != step[1] {
			t.Errorf("with %s: got %v, %v; want the size %s", step[0], fields, err, step[1])
		}
	}

	seed := redis.NewClient(&redis.Options{Addr: c.Addrs()[2]})
	defer seed.Close()
	must(seed.ClusterDelSlots(ctx, 16000).Err())
	if info := seed.ClusterInfo(ctx).Val(); !strings.Contains(info, "cluster_state:fail") {
		t.Fatalf("the seed still serves keys:\n%s", info)
	}
	if got, want := connect().addr, c.Addrs()[1]; got != want {
		t.Errorf("while the cluster is down: connected to %s, want %s", got, want)
	}
}
