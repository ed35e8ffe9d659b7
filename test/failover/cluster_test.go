package failover

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/redisproc"
	"github.com/quorumlock/quorumlock/redlock"
)

func TestClusterMasterKilled(t *testing.T) {
	ctx := scenario(t)
	c := startCluster(ctx, t, redisproc.ClusterOptions{})
	old := c.master(ctx, t, nil)
	l := startLoad(ctx, t, c, strictConfig())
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
	l := startLoad(ctx, t, c, strictConfig())
	l.survive("pause", func() { must(t, c.master(ctx, t, nil).Stop()) })
}

func TestClusterPartition(t *testing.T) {
	ctx := scenario(t)
	c := startCluster(ctx, t, redisproc.ClusterOptions{Partitionable: true})
	l := startLoad(ctx, t, c, strictConfig())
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
	l := startLoad(ctx, t, c, strictConfig())
	old := c.master(ctx, t, nil)
	// This client has cached the slot map, and sends no command that would correct it.
	idle := []redlock.Node{fromClient(t, c.newClient())}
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

// checkOperations uses every kind of operation with two Lockers on the same node.
func checkOperations(ctx context.Context, t *testing.T, cfg redlock.Config, n redlock.Node) {
	t.Helper()
	provision(ctx, t, cfg, n)
	a, b := newLocker(t, cfg, n), newLocker(t, cfg, n)
	lockOnce(ctx, t, b)
	key := t.Name() + ":k"
	keys := []string{key, key + "2", key + "{other tag}"}
	must(t, a.DoAll(ctx, keys, func(ctx context.Context, _ redlock.Leases) error {
		for _, key := range keys {
			if _, err := b.TryAcquire(ctx, key); !errors.Is(err, redlock.ErrHeld) {
				t.Errorf("TryAcquire(%q) during DoAll: %v, want ErrHeld", key, err)
			}
		}
		return nil
	}))

	lease, err := a.Acquire(ctx, key)
	must(t, err)
	must(t, lease.Extend(ctx, cfg.MaxTTL))
	seen, err := b.Inspect(ctx, key)
	must(t, err)
	if !seen.Held || seen.Holder != lease.Token().Digest() || seen.Remaining <= cfg.TTL {
		t.Errorf("Inspect after Extend: %v", seen)
	}
	token, err := lease.HandOver()
	must(t, err)
	taken, err := b.TakeOver(ctx, key, token)
	must(t, err)
	if taken.Fence() < lease.Fence() {
		t.Errorf("fencing token %v follows %v", taken.Fence(), lease.Fence())
	}
	must(t, taken.Release(ctx))
	if seen, err := a.Inspect(ctx, key); err != nil || seen.Held {
		t.Errorf("Inspect after Release: %v, %v", seen, err)
	}
}

// patientConfig returns settings that tolerate a busy machine. Its quarantine is
// long, so the nodes should be new and provisioned.
func patientConfig() redlock.Config {
	cfg := strictConfig()
	cfg.TTL, cfg.MaxTTL, cfg.NodeTimeout = 10*time.Second, 30*time.Second, 2500*time.Millisecond
	return cfg
}
