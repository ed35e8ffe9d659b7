package failover

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/poll"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/jobs"
	"github.com/quorumlock/quorumlock/test/tools/command"
)

// bestEffortConfig returns settings with which a quarantine would outlast a test.
func bestEffortConfig(keyPrefix string) redlock.Config {
	return redlock.Config{BestEffort: true, Fair: true, KeyPrefix: keyPrefix, TTL: 10 * time.Second, MaxTTL: time.Hour, NodeTimeout: 2500 * time.Millisecond}
}

// bestEffortScenario is like scenario, but accepts any server.
func bestEffortScenario(t *testing.T) context.Context {
	t.Helper()
	skipIfShort(t)
	redisproc.Require(t)
	t.Parallel()
	return testContext(t)
}

// checkEveryKindOfLock uses exclusive locks, readers, a semaphore and a job on l.
func checkEveryKindOfLock(ctx context.Context, t *testing.T, l *redlock.Locker, key string) {
	t.Helper()
	must(t, l.Do(ctx, key, doNothing))
	must(t, l.DoShared(ctx, key, doNothing))
	must(t, l.DoSlot(ctx, key, 2, doNothing))
	must(t, jobs.Ensure(ctx, l, key+":job", time.Hour, doNothing))
}

func TestBestEffortLocksAfterSentinelFailover(t *testing.T) {
	ctx := bestEffortScenario(t)
	g := startSentinels(ctx, t, redisproc.SentinelOptions{})
	cfg := bestEffortConfig("lock:")
	running := map[string]*redlock.Locker{}
	for way, n := range bothWays(t, g) {
		running[way] = newLocker(t, cfg, n)
		checkEveryKindOfLock(ctx, t, running[way], way+" before")
	}
	command.Check(t, command.ExitOK, "a failover", "doctor", "-best-effort", "-fair", "-node-timeout", "2s", "-nodes", g.url()+"&dial_timeout=1m")
	old := g.master(ctx, t, nil)
	must(t, old.Kill())
	g.master(ctx, t, old)
	for way, n := range bothWays(t, g) {
		checkEveryKindOfLock(ctx, t, running[way], way+" after")
		checkEveryKindOfLock(ctx, t, newLocker(t, cfg, n), way+" new")
	}
}

// upgrade fails over every master without a pause, as a provider or an operator does.
func (c cluster) upgrade(ctx context.Context, t *testing.T) {
	t.Helper()
	members := c.Members()
	for _, old := range members[:len(members)/2] {
		replicas, err := c.Replicas(ctx, old)
		must(t, err)
		must(t, connect(t, replicas[0]).ClusterFailover(ctx).Err())
		admin := connect(t, old)
		poll.NoError(ctx, t, func() error {
			if replicationInfo(ctx, admin, "role") != "slave" {
				return errors.New("the old master has not stepped down")
			}
			return nil
		})
	}
}

// An upgrade stops the default on three shards, but neither of the remedies that doctor names.
func TestClusterUpgrade(t *testing.T) {
	ctx := scenario(t)
	c := startCluster(ctx, t, redisproc.ClusterOptions{NodeTimeout: never, Args: partialCoverage})
	shards, client := c.url()+"&shards=3", c.newClient()
	t.Cleanup(func() { client.Close() })
	marked := func(keyPrefix string, nodes ...redlock.Node) *redlock.Locker {
		cfg := bestEffortConfig(keyPrefix)
		cfg.BestEffort = false
		must(t, redlock.InitUnused(ctx, nodes, cfg))
		return newLocker(t, cfg, nodes...)
	}
	stopped := marked("marked:", parseNodes(t, shards)...)
	lockers := map[string]*redlock.Locker{
		"shards from a client": newLocker(t, bestEffortConfig("lock:"), redlock.FromShards(client)...),
		"shards from a URL":    newLocker(t, bestEffortConfig("lock:"), parseNodes(t, shards)...),
		"slot from a client":   newLocker(t, bestEffortConfig(prefix), redlock.FromClient(client)),
		"slot from a URL":      newLocker(t, bestEffortConfig(prefix), fromURL(t, c.url())),
		"slot and two servers": marked("{marked}:", parseNodes(t, c.url(), startServer(t).Addr(), startServer(t).Addr())...),
	}
	lockOnce(ctx, t, stopped)
	leases := map[string]*redlock.Lease{}
	for name, l := range lockers {
		checkEveryKindOfLock(ctx, t, l, name+" before")
		lease, err := l.Acquire(ctx, name)
		must(t, err)
		lease.KeepAlive()
		leases[name] = lease
	}
	doctor := func(status int, want, keyPrefix string, flags ...string) {
		t.Helper()
		command.Check(t, status, want, append([]string{"doctor", "-prefix", keyPrefix, "-node-timeout", "2s", "-nodes", shards + "&dial_timeout=1m"}, flags...)...)
	}
	doctor(command.ExitOK, "verdict: fine, 3 of 3", "lock:", "-best-effort")
	doctor(command.ExitWarnings, `delete the key "marked:{ql1-bhvm}quorumlock:marker"`, "marked:", "-best-effort")
	doctor(command.ExitWarnings, "as in an upgrade that a provider or operator paces", "marked:") // warns of the long cluster-node-timeout

	c.upgrade(ctx, t)
	for name, l := range lockers {
		if err := l.TryDo(ctx, name+" at once", doNothing); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		checkEveryKindOfLock(ctx, t, l, name+" after")
		if err := leases[name].Release(ctx); err != nil { // planned failovers lose no writes
			t.Errorf("%s: %v", name, err)
		}
	}
	if err := stopped.TryDo(ctx, "k", doNothing); !errors.Is(err, redlock.ErrNoQuorum) {
		t.Errorf("the default on three shards: got %v, want ErrNoQuorum", err)
	}
}

// A plain address of a member works only while that member has the slot.
func TestBestEffortAuditAgreesOnEachClusterMember(t *testing.T) {
	ctx := bestEffortScenario(t)
	c := startCluster(ctx, t, redisproc.ClusterOptions{Replicas: -1, NodeTimeout: never})
	master, cfg := c.master(ctx, t, nil), bestEffortConfig(prefix)
	for _, s := range c.Members() {
		nodes := parseNodes(t, "redis://"+s.Addr()+"?dial_timeout=1m")
		report, err := redlock.Audit(ctx, nodes, cfg)
		must(t, err)
		err = newLocker(t, cfg, nodes...).TryDo(ctx, "k", doNothing)
		if want := s == master; report.QuorumMayVote != want || (err == nil) != want {
			t.Errorf("has the slot: %v; but TryDo returned %v, and the audit found %q", want, err, report.Findings)
		}
	}
}

// The old master redirects the release, so only its second copy can have deleted the key.
func TestBestEffortReportsLossAfterRedirectedRelease(t *testing.T) {
	for name, c := range map[string]struct {
		change []any // what happens to the key on the new master
		want   error
	}{
		"kept":    {[]any{"exists", prefix + "k"}, nil},
		"gone":    {[]any{"del", prefix + "k"}, redlock.ErrLost},
		"foreign": {[]any{"set", prefix + "k", "another holder"}, redlock.ErrLost},
	} {
		t.Run(name, func(t *testing.T) {
			ctx := bestEffortScenario(t)
			shards := startCluster(ctx, t, redisproc.ClusterOptions{Replicas: -1, NodeTimeout: never})
			next := shards.otherMaster(shards.master(ctx, t, nil))
			cfg := redlock.Config{BestEffort: true, KeyPrefix: prefix, TTL: time.Hour, MaxTTL: time.Hour, NodeTimeout: 10 * time.Second}
			err := newLocker(t, cfg, fromURL(t, shards.url())).Do(ctx, "k", func(context.Context, *redlock.Lease) error {
				must(t, shards.MoveSlot(ctx, prefix, next))
				return connect(t, next).Do(ctx, c.change...).Err()
			})
			if !errors.Is(err, c.want) {
				t.Errorf("got %v, want %v", err, c.want)
			}
		})
	}
}
