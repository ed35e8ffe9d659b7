package failover

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/harness/poll"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// The tests in this file show limits that docs/safety.md lists.
// Their settings are safe in a plain partition: MaxTTL covers the TTL and the
// time that a running master takes to notice that it is cut off.

// A master counts cluster-node-timeout from its first unanswered ping, and sends none
// while it is paused.
func TestPausedClusterMasterGivesTwoHolders(t *testing.T) {
	ctx := scenario(t)
	const nodeTimeout = 5 * time.Second
	c := startCluster(ctx, t, redisproc.ClusterOptions{Partitionable: true, NodeTimeout: nodeTimeout})
	cfg := configCovering(nodeTimeout, 4*time.Second)
	provision(ctx, t, cfg, fromURL(t, c.url()))
	old := c.master(ctx, t, nil)

	// If the pause interrupted its pings to both other masters, old would time them out
	// as it resumes. It pings a peer when the last reply is half the timeout old, and
	// otherwise only one peer each second.
	admin := connect(t, old)
	poll.NoError(ctx, t, func() error { return checkMastersReplied(ctx, admin, nodeTimeout/4) })
	must(t, c.Isolate(ctx, old))
	must(t, old.Stop())

	checkResumedMasterGrants(ctx, t, c, cfg, old, "redis+cluster://"+old.Addr(), "CLUSTERDOWN")
}

// checkMastersReplied returns nil if the other masters have answered every ping of the
// cluster member c, the last one at most maxAge ago.
func checkMastersReplied(ctx context.Context, c *redis.Client, maxAge time.Duration) error {
	nodes, err := c.ClusterNodes(ctx).Result()
	for line := range strings.Lines(nodes) {
		// id address flags master ping-sent pong-received ...
		if f := strings.Fields(line); f[2] == "master" {
			pong, _ := strconv.ParseInt(f[5], 10, 64)
			if f[4] != "0" || time.Since(time.UnixMilli(pong)) > maxAge {
				return fmt.Errorf("no recent reply: %s", line)
			}
		}
	}
	return err
}

// A master dates a replica's acknowledgment by when it reads it. Those that arrive
// between the pause and the partition therefore look new when it resumes.
func TestPausedSentinelMasterWithMinReplicasGivesTwoHolders(t *testing.T) {
	ctx := scenario(t)
	const maxLag = 5
	g := startSentinels(ctx, t, redisproc.SentinelOptions{Partitionable: true, DownAfter: never, Args: minReplicas(maxLag)})
	cfg := configCovering((maxLag+2)*time.Second, 4*time.Second)
	provision(ctx, t, cfg, fromURL(t, g.url()))
	old := g.master(ctx, t, nil)

	must(t, old.Stop())
	for _, s := range g.Members()[1:] {
		replica := connect(t, s)
		poll.NoError(ctx, t, func() error { // a replica acknowledges once a second
			if silence, _ := strconv.Atoi(replicationInfo(ctx, replica, "master_last_io_seconds_ago")); silence < 3 {
				return fmt.Errorf("%s heard from its master %d s ago", s.Addr(), silence)
			}
			return nil
		})
	}
	must(t, g.Isolate(ctx, old))
	g.setDownAfter(ctx, t, failureTimeout)

	// The address stands for a sentinel that is cut off too, and still names old.
	checkResumedMasterGrants(ctx, t, g, cfg, old, old.Addr(), "NOREPLICAS")
}

// checkResumedMasterGrants takes a lock on the successor of old, which must be paused
// and isolated. It then resumes old, and checks that a client that reaches it at oldURL
// gets the same lock, and that old later rejects writes with the given error.
func checkResumedMasterGrants(ctx context.Context, t *testing.T, d deployment, cfg redlock.Config, old *redisproc.Server, oldURL, rejection string) {
	t.Helper()
	master := d.master(ctx, t, old)
	promoted := time.Now()
	first := acquireOn(ctx, t, cfg, master)

	must(t, old.Cont())
	resumed := time.Now()
	second, err := newLocker(t, cfg, fromURL(t, oldURL)).Acquire(ctx, "k")
	must(t, err)
	wantTwoHolders(t, first, second)

	admin := connect(t, old)
	poll.NoError(ctx, t, func() error { return checkRejectsWrites(ctx, admin, rejection) })
	t.Logf("S = %v, of which %v after resuming", time.Since(promoted).Round(10*time.Millisecond), time.Since(resumed).Round(10*time.Millisecond))
	if current := d.master(ctx, t, old); current != master {
		t.Errorf("the master changed from %s to %s", master.Addr(), current.Addr())
	}
}

// Sentinel demotes an old master only while the new one is healthy. If that one fails
// first, Sentinel may elect the old master, whose process and marker have not changed.
func TestReturnOfUndemotedMasterGivesTwoHolders(t *testing.T) {
	ctx := scenario(t)
	var admin *redis.Client
	first, l := failOverAndBack(ctx, t, func(old *redisproc.Server) { admin = connect(t, old) })
	if id := replicationInfo(ctx, admin, "master_replid2"); id == "" || strings.Trim(id, "0") != "" {
		t.Fatalf("master_replid2 is %q, want zeros, as on a server that was never a replica", id)
	}
	var second *redlock.Lease
	poll.NoError(ctx, t, func() (err error) {
		if second, err = l.TryAcquire(ctx, "k"); quarantineCause(err) != "" {
			t.Fatalf("got %v, want no quarantine", err)
		}
		return err
	})
	wantTwoHolders(t, first, second)
}

func TestReturnOfRestartedMasterQuarantines(t *testing.T) {
	ctx := scenario(t)
	_, l := failOverAndBack(ctx, t, func(old *redisproc.Server) { must(t, old.Restart(ctx, redisproc.Keep)) })
	poll.NoError(ctx, t, func() error {
		_, err := l.TryAcquire(ctx, "k")
		if err == nil {
			t.Fatal("got the lock, want a quarantine")
		}
		if quarantineCause(err) == "" {
			return err
		}
		return nil
	})
}

// failOverAndBack isolates the master of a Sentinel group, takes the lock "k" on its
// successor, and calls beforeReturn. It then kills the successor and ends the partition,
// so that the sentinels elect the old master. It returns the lease and a new Locker.
func failOverAndBack(ctx context.Context, t *testing.T, beforeReturn func(old *redisproc.Server)) (*redlock.Lease, *redlock.Locker) {
	t.Helper()
	const maxLag = 3
	g := startSentinels(ctx, t, redisproc.SentinelOptions{Partitionable: true, Args: minReplicas(maxLag)})
	// The lease must outlast the second failover, even after several split votes.
	cfg := configCovering((maxLag+2)*time.Second, 30*time.Second)
	provision(ctx, t, cfg, fromURL(t, g.url()))
	old := g.master(ctx, t, nil)
	admin := connect(t, old)

	must(t, g.Isolate(ctx, old))
	master := g.master(ctx, t, old)
	g.setDownAfter(ctx, t, never)
	poll.NoError(ctx, t, func() error { return checkRejectsWrites(ctx, admin, "NOREPLICAS") })
	// The sentinels would prefer the other replica, which has more data.
	other := slices.DeleteFunc(g.Members(), func(s *redisproc.Server) bool { return s == old || s == master })[0]
	must(t, connect(t, other).ConfigSet(ctx, "replica-priority", "0").Err())
	lease := acquireOn(ctx, t, cfg, master)

	beforeReturn(old)
	must(t, lease.Extend(ctx, cfg.TTL))
	must(t, master.Kill())
	g.setDownAfter(ctx, t, failureTimeout)
	g.Heal()
	if back := g.master(ctx, t, master); back != old {
		t.Fatalf("the sentinels elected %s, want the old master %s", back.Addr(), old.Addr())
	}
	return lease, newLocker(t, cfg, fromURL(t, g.url()))
}

// configCovering returns settings that are safe if an old master accepts writes for at
// most overlap after a promotion.
func configCovering(overlap, ttl time.Duration) redlock.Config {
	cfg := fencedConfig()
	cfg.TTL, cfg.MaxTTL, cfg.NodeTimeout = ttl, overlap+ttl, time.Second
	return cfg
}

// acquireOn waits out the quarantine of a newly promoted master, and returns a lease on
// "k" that is kept alive. The holder knows no other address: if it reached the old
// master, it would replace the marker that provision wrote there, and start a quarantine.
func acquireOn(ctx context.Context, t *testing.T, cfg redlock.Config, master *redisproc.Server) *redlock.Lease {
	t.Helper()
	lease, err := newLocker(t, cfg, fromURL(t, master.Addr())).Acquire(ctx, "k")
	must(t, err)
	lease.KeepAlive()
	return lease
}

// wantTwoHolders fails t unless both leases are valid, and second has the larger
// fencing token, so that a database would prefer it.
func wantTwoHolders(t *testing.T, first, second *redlock.Lease) {
	t.Helper()
	for _, lease := range []*redlock.Lease{first, second} {
		if lease.Remaining() == 0 {
			t.Errorf("the lease with fencing token %v ended, want two holders: %v", lease.Fence(), context.Cause(lease.Context()))
		}
	}
	if second.Fence() <= first.Fence() {
		t.Errorf("fencing token %v follows %v", second.Fence(), first.Fence())
	}
}

// checkRejectsWrites returns nil if a write to c fails with the given error code.
func checkRejectsWrites(ctx context.Context, c *redis.Client, code string) error {
	if err := c.Set(ctx, prefix+"write", 1, time.Second).Err(); !redis.HasErrorPrefix(err, code) {
		return fmt.Errorf("writing to the isolated master: %v, want %s", err, code)
	}
	return nil
}

// replicationInfo returns a field of INFO replication, or "" if c does not report it.
func replicationInfo(ctx context.Context, c *redis.Client, field string) string {
	return c.InfoMap(ctx, "replication").Item("Replication", field)
}

// quarantineCause returns why the first node of a failed attempt is quarantined, or "" if
// err reports no quarantine.
func quarantineCause(err error) node.QuarantineCause {
	if failed, ok := errors.AsType[*redlock.AttemptError](err); ok && len(failed.Votes) > 0 {
		if q, ok := errors.AsType[*redlock.QuarantineError](failed.Votes[0].Err); ok {
			return q.Cause
		}
	}
	return ""
}
