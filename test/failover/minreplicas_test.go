package failover

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/poll"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/redlock"
)

// The tests in this file cover the masters that only min-replicas-to-write stops in a partition:
// that of a Sentinel group, and that of a Cluster with one shard, which is its own majority.

const lacksMinReplicas = "lacks min-replicas-to-write"

// A replaceable is a deployment of one master and two replicas.
type replaceable struct {
	deployment
	keyPrefix string // the shortest that its url and a Locker accept
	// replace cuts old off from its peers, and returns a URL for its successor.
	replace func(old *redisproc.Server) string
}

// forEachReplaceable runs test on each kind of replaceable, whose servers get args.
func forEachReplaceable(t *testing.T, args []string, test func(context.Context, *testing.T, replaceable)) {
	t.Parallel()
	t.Run("Sentinel", func(t *testing.T) {
		ctx := scenario(t)
		g := startSentinels(ctx, t, redisproc.SentinelOptions{Partitionable: true, DownAfter: never, Args: args})
		test(ctx, t, replaceable{g, "", func(old *redisproc.Server) string {
			must(t, g.Isolate(ctx, old))
			g.setDownAfter(ctx, t, failureTimeout)
			g.master(ctx, t, old)
			g.setDownAfter(ctx, t, never)
			return g.url()
		}})
	})
	t.Run("Cluster", func(t *testing.T) {
		ctx := scenario(t)
		c := startCluster(ctx, t, redisproc.ClusterOptions{Shards: 1, Replicas: 2, Partitionable: true, Args: args})
		test(ctx, t, replaceable{c, prefix, func(old *redisproc.Server) string {
			next := c.Members()[1]
			must(t, c.Isolate(ctx, old))
			must(t, connect(t, next).Do(ctx, "cluster", "failover", "takeover").Err())
			return "redis+cluster://" + next.Addr()
		}})
	})
}

func TestMasterWithoutMinReplicasIsRefused(t *testing.T) {
	forEachReplaceable(t, nil, func(ctx context.Context, t *testing.T, d replaceable) {
		cfg := redlock.Config{KeyPrefix: d.keyPrefix}
		allowed := redlock.Config{KeyPrefix: prefix + "allowed:", AllowUnidentified: true}
		// No quarantine hides the refusal.
		provision(ctx, t, redlock.Config{KeyPrefix: d.keyPrefix, AllowUnidentified: true}, fromURL(t, d.url()))
		provision(ctx, t, allowed, fromURL(t, d.url()))
		var refused []*redlock.Locker
		for _, n := range bothWays(t, d) {
			checkRefused(ctx, t, cfg, n, lacksMinReplicas, "connect two replicas first", "AllowUnidentified")
			checkFindings(ctx, t, cfg, n, redlock.Problem, lacksMinReplicas)
			wantText(t, redlock.Init(ctx, []redlock.Node{n}, cfg), lacksMinReplicas)
			lockOnce(ctx, t, newLocker(t, allowed, n))
			checkFindings(ctx, t, allowed, n, redlock.Warning, "min-replicas-to-write 1")
			refused = append(refused, newLocker(t, cfg, n))
			waitForVoters(ctx, t, refused[len(refused)-1], 0)
		}

		// The setting has no effect with a lag of zero.
		setOnAll(ctx, t, d.Members(), "min-replicas-max-lag", "0")
		setOnAll(ctx, t, d.Members(), "min-replicas-to-write", "1")
		checkRefused(ctx, t, cfg, fromURL(t, d.url()), lacksMinReplicas)
		setOnAll(ctx, t, d.Members(), "min-replicas-max-lag", "10")
		for _, l := range refused { // they wait for one quarantine
			lockOnce(ctx, t, l)
		}
		checkFindings(ctx, t, cfg, fromURL(t, d.url()), redlock.Warning)

		accepting := newLocker(t, allowed, fromURL(t, d.url()))
		lockOnce(ctx, t, accepting)
		setOnAll(ctx, t, d.Members(), "min-replicas-to-write", "0")
		time.Sleep(time.Second) // how long a connected client may take to notice
		for i, l := range refused {
			if _, err := l.TryAcquire(ctx, fmt.Sprint(i)); !errors.Is(err, redlock.ErrNoQuorum) {
				t.Errorf("after the setting was removed: got %v, want ErrNoQuorum", err)
			}
		}
		lockOnce(ctx, t, accepting)
	})
}

// To a master, dead replicas look like a partition in which one of them has taken over.
func TestMasterWithoutConnectedReplicaIsRefused(t *testing.T) {
	forEachReplaceable(t, nil, func(ctx context.Context, t *testing.T, d replaceable) {
		provision(ctx, t, redlock.Config{KeyPrefix: d.keyPrefix, AllowUnidentified: true}, fromURL(t, d.url()))
		for _, s := range d.Members()[1:] {
			must(t, s.Kill())
		}
		master := connect(t, d.Members()[0])
		poll.NoError(ctx, t, func() error {
			if count := replicationInfo(ctx, master, "connected_slaves"); count != "0" {
				return fmt.Errorf("%s replicas are connected", count)
			}
			return nil
		})
		cfg := redlock.Config{KeyPrefix: d.keyPrefix}
		for _, n := range bothWays(t, d) {
			checkRefused(ctx, t, cfg, n, lacksMinReplicas)
			checkFindings(ctx, t, cfg, n, redlock.Problem, lacksMinReplicas)
		}
	})
}

func TestThreeSlotsOnMasterWithoutMinReplicasAreRefused(t *testing.T) {
	ctx := scenario(t)
	c := startCluster(ctx, t, redisproc.ClusterOptions{Shards: 1, NodeTimeout: never})
	client := c.newClient()
	t.Cleanup(func() { client.Close() })
	l, err := redlock.Open(client, redlock.Config{MaxTTL: 10 * time.Second})
	must(t, err)
	t.Cleanup(func() { closeLocker(l) })
	poll.NoError(ctx, t, func() error {
		if _, err := l.TryAcquire(ctx, "k"); !strings.Contains(fmt.Sprint(err), lacksMinReplicas) {
			return fmt.Errorf("got %v, want a refusal", err)
		}
		return nil
	})
	setOnAll(ctx, t, c.Members(), "min-replicas-to-write", "1")
	lockOnce(ctx, t, l)
}

// holdThroughPartition keeps a lease alive on a master that is cut off, until another Locker has
// the lock on its successor. It returns what was then left of the first lease.
func holdThroughPartition(ctx context.Context, t *testing.T, d replaceable, cfg redlock.Config) time.Duration {
	cfg.KeyPrefix = d.keyPrefix
	provision(ctx, t, cfg, fromURL(t, d.url()))
	first, err := newLocker(t, cfg, fromURL(t, d.url())).Acquire(ctx, "k")
	must(t, err)
	first.KeepAlive()
	old := d.master(ctx, t, nil)
	_, err = newLocker(t, cfg, fromURL(t, d.replace(old))).Acquire(ctx, "k")
	must(t, err)
	left := first.Remaining()
	if role := replicationInfo(ctx, connect(t, old), "role"); role != "master" {
		t.Fatalf("the old master has the role %q, so it was not cut off", role)
	}
	return left
}

func TestCutOffMasterWithAllowUnidentifiedGivesTwoHolders(t *testing.T) {
	forEachReplaceable(t, nil, func(ctx context.Context, t *testing.T, d replaceable) {
		cfg := redlock.Config{AllowUnidentified: true, TTL: 6 * time.Second, MaxTTL: 6 * time.Second}
		if holdThroughPartition(ctx, t, d, cfg) == 0 {
			t.Error("the first lease ended, want two holders")
		}
	})
}

func TestCutOffMasterWithMinReplicasLeavesOneHolder(t *testing.T) {
	const maxLag, ttl = 3, 6 * time.Second
	forEachReplaceable(t, minReplicas(maxLag), func(ctx context.Context, t *testing.T, d replaceable) {
		old := connect(t, d.master(ctx, t, nil))
		cfg := redlock.Config{TTL: ttl, MaxTTL: ttl + (maxLag+2)*time.Second}
		if left := holdThroughPartition(ctx, t, d, cfg); left > 0 {
			t.Errorf("two holders: the first lease had %v left", left)
		}
		must(t, checkRejectsWrites(ctx, old, "NOREPLICAS"))
	})
}
