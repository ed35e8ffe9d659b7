package failover

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/poll"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/redlock"
)

// checkFindings waits until Audit has a finding with the given severity and words.
// Without words, it waits until there are only notes.
func checkFindings(ctx context.Context, t *testing.T, cfg redlock.Config, n redlock.Node, severity redlock.Severity, words ...string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(ctx, testTimeout/4)
	defer cancel()
	poll.NoError(ctx, t, func() error {
		report, err := redlock.Audit(context.WithoutCancel(ctx), []redlock.Node{n}, cfg)
		must(t, err)
		clean := report.QuorumMayVote
		for _, f := range report.Findings {
			clean = clean && f.Severity == redlock.Note
			matches := len(words) > 0 && f.Severity == severity
			for _, word := range words {
				matches = matches && strings.Contains(f.Text, word)
			}
			if matches {
				t.Log(f)
				return nil
			}
		}
		if clean && len(words) == 0 {
			return nil
		}
		return fmt.Errorf("got findings %q, want a %s with %q", report.Findings, severity, words)
	})
}

// testAudit expects an isolated master that is not paused to accept writes for 12 s
// in g and for 15 s in c.
func testAudit(ctx context.Context, t *testing.T, g sentinelGroup, c cluster) {
	correct, tooLong, allowed := patientConfig(), patientConfig(), patientConfig()
	tooLong.TTL, allowed.AllowUnidentified = 20*time.Second, true
	warns := func(name string, cfg redlock.Config, n redlock.Node, words ...string) {
		t.Run(name, func(t *testing.T) { checkFindings(ctx, t, cfg, n, redlock.Warning, words...) })
	}
	for way, n := range bothWays(t, g) {
		warns("correct sentinel "+way, correct, n)
		warns("long TTL on sentinel "+way, tooLong, n, "MaxTTL to 32s", "min-replicas-max-lag")
	}
	for way, n := range bothWays(t, c) {
		warns("correct cluster "+way, correct, n)
		warns("long TTL on cluster "+way, tooLong, n, "MaxTTL to 35s", "cluster-node-timeout")
	}

	master := g.master(ctx, t, nil)
	must(t, connect(t, master).ConfigSet(ctx, "min-replicas-to-write", "0").Err())
	for way, n := range bothWays(t, g) {
		warns("sentinel defaults "+way, allowed, n, "min-replicas-to-write 1")
	}
	warns("plain address with defaults", correct, fromURL(t, master.Addr()), "min-replicas-to-write 1")
}

func TestAuditAcceptsClusterOfOneNode(t *testing.T) {
	ctx := scenario(t)
	c := startCluster(ctx, t, redisproc.ClusterOptions{Shards: 1, Replicas: -1})
	n := fromURL(t, "redis+cluster://"+c.Addrs()[0])
	provision(ctx, t, patientConfig(), n)
	checkFindings(ctx, t, patientConfig(), n, redlock.Warning)
}

func TestAuditTellsAbsentReplicaFromEmptyMaster(t *testing.T) {
	ctx := scenario(t)
	c := startCluster(ctx, t, redisproc.ClusterOptions{Shards: 2, Empty: 1, NodeTimeout: never})
	master, replica := c.Members()[0], c.Members()[2]
	admin, id := connect(t, master), connect(t, replica).ClusterMyID(ctx).Val()
	n := fromURL(t, "redis+cluster://"+master.Addr())
	cfg := patientConfig()
	cfg.AllowUnidentified = true // without it, the only master is refused
	provision(ctx, t, cfg, n)
	must(t, replica.Kill())
	poll.NoError(ctx, t, func() error {
		if count := replicationInfo(ctx, admin, "connected_slaves"); count != "0" {
			return fmt.Errorf("%s replicas are connected", count)
		}
		return nil
	})
	checkFindings(ctx, t, cfg, n, redlock.Warning, "min-replicas-to-write 1")
	must(t, admin.ClusterForget(ctx, id).Err())
	checkFindings(ctx, t, cfg, n, redlock.Warning)
	must(t, admin.Do(ctx, "acl", "setuser", "default", "-cluster", "+cluster|info", "+cluster|slots").Err())
	checkFindings(ctx, t, cfg, n, redlock.Warning)
	checkFindings(ctx, t, cfg, n, redlock.Note, "disconnected replica", "+cluster|nodes")
}

func TestAuditAdviceStopsOnlyMasterAfterTakeover(t *testing.T) {
	ctx := scenario(t)
	const nodeTimeout = 2 * time.Second
	c := startCluster(ctx, t, redisproc.ClusterOptions{Shards: 1, Replicas: 2, Partitionable: true, NodeTimeout: nodeTimeout})
	old, next := c.Members()[0], c.Members()[1]
	cfg, n := configCovering(nodeTimeout, 4*time.Second), fromURL(t, "redis+cluster://"+old.Addr())
	cfg.AllowUnidentified = true // without it, the only master is refused
	provision(ctx, t, cfg, n)
	checkFindings(ctx, t, cfg, n, redlock.Warning, "two replicas", "min-replicas-to-write 1")

	must(t, c.Isolate(ctx, old))
	must(t, connect(t, next).Do(ctx, "cluster", "failover", "takeover").Err())
	first := acquireOn(ctx, t, cfg, next)
	second, err := newLocker(t, cfg, fromURL(t, old.Addr())).Acquire(ctx, "k") // n may find either master
	must(t, err)
	wantTwoHolders(t, first, second)

	setOnAll(ctx, t, c.Members(), "min-replicas-to-write", "1")
	cfg.AllowUnidentified = false
	admin := connect(t, old)
	poll.NoError(ctx, t, func() error { return checkRejectsWrites(ctx, admin, "NOREPLICAS") })
	n = fromURL(t, next.Addr())
	lockOnce(ctx, t, newLocker(t, cfg, n))
	checkFindings(ctx, t, cfg, n, redlock.Warning, "for 12s", "min-replicas-max-lag")
}
