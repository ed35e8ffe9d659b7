package failover

import (
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/redlock"
)

func TestClusterMasterKilled(t *testing.T) {
	ctx := scenario(t)
	c := startCluster(ctx, t, redisproc.ClusterOptions{})
	old := c.master(ctx, t, nil)
	l := startLoad(ctx, t, c, fencedConfig())
	l.add("client with one address", fromClient(t, redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{old.Addr()}})))
	l.addProcess("process with one address", "redis+cluster://"+old.Addr())
	l.addProcess("process", c.url())
	l.waitForLocks(0)
	l.survive("kill", func() {
		must(t, old.Kill())
		c.master(ctx, t, old)
		l.addBothWays("new", c)
	})
}

func TestClusterMasterHangs(t *testing.T) {
	ctx := scenario(t)
	c := startCluster(ctx, t, redisproc.ClusterOptions{})
	l := startLoad(ctx, t, c, fencedConfig())
	l.survive("pause", func() { must(t, c.master(ctx, t, nil).Stop()) })
}

func TestClusterPartition(t *testing.T) {
	ctx := scenario(t)
	c := startCluster(ctx, t, redisproc.ClusterOptions{Partitionable: true})
	l := startLoad(ctx, t, c, fencedConfig())
	old := c.master(ctx, t, nil)
	overlap := watchWrites(ctx, t, c, old)
	l.survive("partition", func() {
		must(t, c.Isolate(ctx, old))
		master := c.master(ctx, t, old)
		l.addBothWays("new", c)
		t.Logf("S = %v", overlap(master))
	})
	if err := connect(t, old).Set(ctx, prefix+"k", 1, 0).Err(); !redis.HasErrorPrefix(err, "CLUSTERDOWN") {
		t.Errorf("writing to the isolated master: %v, want CLUSTERDOWN", err)
	}
}

func TestClusterPlannedChanges(t *testing.T) {
	ctx := scenario(t)
	c := startCluster(ctx, t, redisproc.ClusterOptions{NodeTimeout: never})
	l := startLoad(ctx, t, c, fencedConfig())
	old := c.master(ctx, t, nil)
	// This client has cached the slot map, and sends no command that would correct it.
	idle := []redlock.Node{fromClient(t, redis.NewClusterClient(&redis.ClusterOptions{Addrs: c.Addrs(), DialTimeout: testTimeout}))}
	provision(ctx, t, l.cfg, idle...)

	replicas, err := c.Replicas(ctx, old)
	must(t, err)
	overlap := watchWrites(ctx, t, c, old)
	var master *redisproc.Server
	l.survive("CLUSTER FAILOVER", func() {
		must(t, connect(t, replicas[0]).ClusterFailover(ctx).Err())
		master = c.master(ctx, t, old)
		t.Logf("S = %v", overlap(master))
	})
	l.survive("slot migration", func() { must(t, c.MoveSlot(ctx, prefix, c.otherMaster(old))) })
	if n, err := connect(t, master).DBSize(ctx).Result(); n != 0 || err != nil {
		t.Errorf("the slot's previous master has %d keys: %v", n, err)
	}
	if err := redlock.Init(ctx, idle, l.cfg); err != nil {
		t.Errorf("Init with an outdated slot map: %v", err)
	}
}
