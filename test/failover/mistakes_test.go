package failover

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/harness/poll"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/redlock"
)

// A mistake is a node that cannot work, and words that the error must contain.
type mistake struct {
	node  redlock.Node
	words []string
}

func TestInvalidNodesAreRejectedBeforeConnecting(t *testing.T) {
	// No client connects, but if one did, it would reach a port of this test.
	refuser := redisproc.ProxyForTest(t, "")
	refuser.Cut()
	addrs := []string{refuser.Addr()}
	failover := &redis.FailoverOptions{MasterName: "m", SentinelAddrs: addrs}
	clusterClient := fromClient(t, redis.NewClusterClient(&redis.ClusterOptions{Addrs: addrs}))
	clusterURL := fromURL(t, "redis+cluster://"+addrs[0])
	ring := redis.NewRing(&redis.RingOptions{})
	type wrapper struct{ redis.UniversalClient }

	check := func(name string, cfg redlock.Config, n redlock.Node, words ...string) {
		t.Run(name, func(t *testing.T) {
			_, err := redlock.New([]redlock.Node{n}, cfg)
			_, auditErr := redlock.Audit(t.Context(), []redlock.Node{n}, cfg)
			if !errors.Is(err, redlock.ErrInvalid) || !errors.Is(auditErr, redlock.ErrInvalid) {
				t.Errorf("New: %v; Audit: %v; want ErrInvalid", err, auditErr)
			}
			wantText(t, err, words...)
		})
	}
	for _, untagged := range []string{"", "locks:", "{}:", "{locks:"} {
		cfg := redlock.Config{KeyPrefix: untagged}
		check("cluster client with prefix "+untagged, cfg, clusterClient, "hash tag", "{locks}:")
		check("cluster URL with prefix "+untagged, cfg, clusterURL, "hash tag", "{locks}:")
	}
	shardClient := redis.NewClusterClient(&redis.ClusterOptions{Addrs: addrs})
	defer shardClient.Close()
	for way, n := range map[string]redlock.Node{"client": redlock.FromShards(shardClient)[0], "URL": fromURL(t, "redis://"+addrs[0]+"?shards=3")} {
		for _, braces := range []string{prefix, "{}:", "locks{"} {
			check("shard "+way+" with prefix "+braces, redlock.Config{KeyPrefix: braces}, n, "remove the braces", "do not exclude")
		}
	}
	for _, c := range []redis.UniversalClient{redis.NewFailoverClient(failover), redis.NewFailoverClusterClient(failover)} {
		check(fmt.Sprintf("shards of %T", c), shardConfig(), redlock.FromShards(c)[0], "use FromClient")
		c.Close()
	}
	for _, c := range []redis.UniversalClient{nil, (*redis.ClusterClient)(nil)} {
		check(fmt.Sprintf("shards of nil %T", c), shardConfig(), redlock.FromShards(c)[0], "is nil")
	}
	check("Ring", fencedConfig(), fromClient(t, ring), "*redis.Ring", "one node for each")
	check("other client", fencedConfig(), redlock.FromClient(wrapper{}), "wrapper", "pass a *redis.Client", "client inside it", "KeyPrefix")
	check("shards of other client", shardConfig(), redlock.FromShards(wrapper{})[0], "client inside it", "KeyPrefix")
	for _, c := range []redis.UniversalClient{nil, (*redis.Client)(nil), (*redis.ClusterClient)(nil)} {
		check(fmt.Sprintf("nil %T", c), fencedConfig(), redlock.FromClient(c), "is nil")
	}
}

// checkRefused checks that n grants no lock, and that TryAcquire says why. It
// tolerates the timeouts of a busy machine.
func checkRefused(ctx context.Context, t *testing.T, cfg redlock.Config, n redlock.Node, words ...string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(ctx, testTimeout/4)
	defer cancel()
	l := newLocker(t, cfg, n)
	var last error
	poll.NoError(ctx, t, func() error {
		_, err := l.TryAcquire(context.WithoutCancel(ctx), "k")
		last = err
		if !errors.Is(err, redlock.ErrNoQuorum) {
			t.Fatalf("got %v, want ErrNoQuorum", err)
		}
		if strings.Contains(err.Error(), "Strict") {
			t.Fatalf("got %v, but Strict is not set", err)
		}
		for _, word := range words {
			if !strings.Contains(err.Error(), word) {
				return fmt.Errorf("got %q, want an error that mentions %q", err, word)
			}
		}
		return nil
	})
	t.Log(last)
}

func checkMistakes(ctx context.Context, t *testing.T, cfg redlock.Config, mistakes map[string]mistake) {
	subtests(t, mistakes, func(t *testing.T, _ string, m mistake) { checkRefused(ctx, t, cfg, m.node, m.words...) })
}

func testMistakes(ctx context.Context, t *testing.T, plain *redisproc.Server, g sentinelGroup, c cluster) {
	misnamed, replicaOnly, atServer := g.options(), g.options(), g.options()
	misnamed.MasterName, replicaOnly.ReplicaOnly, atServer.SentinelAddrs = "other", true, []string{plain.Addr()}
	member, sentinel := fromURL(t, c.otherMaster(c.master(ctx, t, nil)).Addr()), fromURL(t, g.SentinelAddrs()[0])
	standalone := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{plain.Addr()}})
	checkMistakes(ctx, t, patientConfig(), map[string]mistake{
		"member that does not own the slot":     {member, []string{"MOVED", "redis+cluster://"}},
		"sentinel as a plain node":              {sentinel, []string{"redis+sentinel://"}},
		"URL with wrong master name":            {fromURL(t, sentinelURL("other", g.SentinelAddrs()...)), []string{`"other"`, "master_name"}},
		"client with wrong master name":         {fromClient(t, redis.NewFailoverClient(misnamed)), []string{"check MasterName"}},
		"cluster client with wrong master name": {fromClient(t, redis.NewFailoverClusterClient(misnamed)), []string{"check MasterName"}},
		"replica-only client":                   {fromClient(t, redis.NewFailoverClient(replicaOnly)), []string{"replica", "ReplicaOnly"}},
		"cluster URL for a standalone server":   {fromURL(t, "redis+cluster://"+plain.Addr()), []string{"not in cluster mode", "redis://"}},
		"cluster client for a standalone one":   {fromClient(t, standalone), []string{"cluster support disabled", "redis.NewClient"}},
		"sentinel URL for a standalone server":  {fromURL(t, sentinelURL("m", plain.Addr())), []string{"not a sentinel"}},
		"sentinel client for a standalone one":  {fromClient(t, redis.NewFailoverClient(atServer)), []string{"must list sentinels"}},
	})
	subtests(t, map[string]mistake{
		"Audit of the member":   {member, []string{"redis+cluster://"}},
		"Audit of the sentinel": {sentinel, []string{"redis+sentinel://"}},
	}, func(t *testing.T, _ string, m mistake) {
		checkFindings(ctx, t, patientConfig(), m.node, redlock.Problem, m.words...)
	})
	t.Run("member without a hash tag", func(t *testing.T) {
		checkRefused(ctx, t, redlock.Config{}, member, "redis+cluster://", "shards=3")
	})
}

func TestOutdatedServerIsRefused(t *testing.T) {
	skipIfShort(t)
	if !redisproc.IsBefore(t, 6, 2, 7) {
		t.Skip("needs a server older than Redis 6.2.7")
	}
	ctx := testContext(t)
	for name, d := range map[string]deployment{
		"sentinel": startSentinels(ctx, t, redisproc.SentinelOptions{Replicas: -1}),
		"cluster":  startCluster(ctx, t, redisproc.ClusterOptions{Replicas: -1}),
	} {
		for way, n := range bothWays(t, d) {
			t.Run(name+" "+way, func(t *testing.T) {
				checkRefused(ctx, t, fencedConfig(), n, "6.2.7", "upgrade")
				checkFindings(ctx, t, fencedConfig(), n, redlock.Problem, "6.2.7", "upgrade")
			})
		}
	}
}

func TestMissingPasswordErrorNamesFix(t *testing.T) {
	redisproc.Require(t)
	ctx := testContext(t)
	s := startServer(t)
	must(t, connect(t, s).ConfigSet(ctx, "requirepass", secret).Err())
	checkRefused(ctx, t, redlock.Config{}, redlock.FromClient(connect(t, s)), "NOAUTH", "configure the node's password")
}

func TestMissingPasswordErrorNamesSentinelMaster(t *testing.T) {
	ctx := scenario(t)
	g := startSentinels(ctx, t, redisproc.SentinelOptions{Replicas: -1, DownAfter: never, Password: secret})
	words := []string{"master " + g.master(ctx, t, nil).Addr() + ": NOAUTH", "configure the master's password"}
	mistakes := map[string]mistake{"URL": {fromURL(t, g.url()), words}}
	for name, newClient := range sentinelClients {
		mistakes[name] = mistake{fromClient(t, newClient(g.options())), words}
	}
	checkMistakes(ctx, t, patientConfig(), mistakes)
}
