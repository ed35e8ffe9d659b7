package services

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/harness/poll"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/jobs"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// behindProxy holds the services whose INFO does not describe a process.
var behindProxy = map[string]profile{"Serverless": serverless, "Enterprise": enterprise, "Envoy": envoy}

// wantQuarantine checks that err is due to a quarantine with the given cause.
func wantQuarantine(t *testing.T, err error, cause node.QuarantineCause) {
	t.Helper()
	if attempt, ok := errors.AsType[*redlock.AttemptError](err); ok {
		for _, v := range attempt.Votes { // an attempt that has lost does not wait for the other nodes
			if q, ok := errors.AsType[*redlock.QuarantineError](v.Err); ok && q.Cause == cause {
				return
			}
		}
	}
	t.Errorf("got %v, want a quarantine with cause %s", err, cause)
}

// A replica that has the marker but missed the lock takes over behind the proxy. Only a
// client that has accepted that risk becomes a second holder.
func TestHiddenFailoverGivesTwoHoldersOnlyIfAllowed(t *testing.T) {
	t.Parallel()
	for name, p := range behindProxy {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, replica := startService(t, p), startServer(t)
			risky := s.provisioned(t, allowed)
			replica.Follow(s.shard(0))
			replica.Do("replicaof", "no", "one")
			first, err := tryAcquire(t, s.nodes(), risky, "key")
			check(t, err)
			s.replace(0, replica)

			safe := risky
			safe.AllowUnidentified = false
			_, err = tryAcquire(t, s.nodes(), safe, "key")
			wantText(t, err, "hides its process", "a failover", "set Config.AllowUnidentified")
			if _, err = tryAcquire(t, s.nodes(), risky, "key"); err != nil || first.Remaining() <= 0 {
				t.Errorf("with AllowUnidentified: got %v, want a second holder", err)
			}
		})
	}
}

func TestMarkerDetectsFlushOfUnidentifiedServer(t *testing.T) {
	t.Parallel()
	for name, features := range map[string]string{"ElastiCache Serverless": allowed, "Enterprise": allowed, "Garnet": allowed, "INFO denied": allowedStrict} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, cfg := startService(t, services[name].profile), config(features)
			check(t, s.provision(t, cfg))
			running := newLocker(t, s.nodes(), cfg)
			_, err := running.TryAcquire(t.Context(), "other")
			check(t, err)
			_, err = tryAcquire(t, s.nodes(), cfg, "key")
			check(t, err)
			s.shard(0).Do("flushall")
			_, err = tryAcquire(t, s.nodes(), cfg, "key")
			wantQuarantine(t, err, node.CauseNewMarker)
			if _, err = running.TryAcquire(t.Context(), "free"); !errors.Is(err, redlock.ErrNoQuorum) {
				t.Errorf("running client: got %v, want ErrNoQuorum", err)
			}
		})
	}
}

func TestReplacedShardLeavesOneHolder(t *testing.T) {
	t.Parallel()
	for _, features := range []string{"AllowUnidentified", allowed} {
		t.Run(features, func(t *testing.T) {
			t.Parallel()
			s, cfg := startService(t, enterprise, startServer(t), startServer(t)), config(features)
			key := "key"
			for i := 0; i < 100 && s.shardOf(cfg.KeyPrefix+key, 2) == s.shardOf(cfg.KeyPrefix+markerKey, 2); i++ {
				key = fmt.Sprint("key", i)
			}
			if err := s.provision(t, cfg); err != nil {
				if features == allowed {
					t.Fatal(err)
				}
				wantText(t, err, "put a hash tag in Config.KeyPrefix")
				_, err = tryAcquire(t, s.nodes(), cfg, key)
				wantText(t, err, "put a hash tag in Config.KeyPrefix")
				return
			}
			_, err := tryAcquire(t, s.nodes(), cfg, key)
			check(t, err)
			s.replace(s.shardOf(cfg.KeyPrefix+key, 2), startServer(t))
			_, err = tryAcquire(t, s.nodes(), cfg, key)
			wantQuarantine(t, err, node.CauseNewMarker)
		})
	}
}

// One endpoint hides two shards, and rejects commands whose keys are in different slots.
func TestBestEffortNeedsNoHashTagOnHiddenShards(t *testing.T) {
	t.Parallel()
	s := startService(t, enterpriseWith(evicting), startServer(t), startServer(t))
	l, keys := newLocker(t, s.nodes(), config("BestEffort Fair")), []string{"a", "b", "c", "d", "e", "f"}
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	nothing := func(context.Context, *redlock.Lease) error { return nil }
	check(t, l.DoAll(ctx, keys, func(context.Context, redlock.Leases) error {
		for i := range 2 {
			if s.shard(i).Do("dbsize") == "0" {
				t.Errorf("shard %d has no key", i)
			}
		}
		return nil
	}))
	for _, key := range keys {
		check(t, l.DoShared(ctx, key, nothing))
		check(t, l.DoSlot(ctx, key, 3, nothing))
		check(t, jobs.Once(ctx, l, key, time.Hour, nothing))
		if err := jobs.Once(ctx, l, key, time.Hour, nothing); !errors.Is(err, jobs.ErrSkipped) {
			t.Errorf("second run of %s: got %v, want ErrSkipped", key, err)
		}
	}
}

func TestAuditWithBestEffortWarnsOfMarkerUnderItsPrefix(t *testing.T) {
	t.Parallel()
	s, cfg := startService(t, plainRedis), config("BestEffort")
	marked := s.provisioned(t, "")
	if got := findings(audit(t, s.nodes(), cfg)); got != "" {
		t.Errorf("under another prefix: got %s", got)
	}
	cfg.KeyPrefix = marked.KeyPrefix
	wantText(t, findings(audit(t, s.nodes(), cfg)), "warning: has a marker", `delete the key ":quorumlock:marker"`)
	s.shard(0).Do("del", ":quorumlock:marker")
	if got := findings(audit(t, s.nodes(), cfg)); got != "" {
		t.Errorf("after following the advice: got %s", got)
	}
}

// With its TTL capped, a new marker would seem to be a century old.
func TestShortenedMarkerNeverCounts(t *testing.T) {
	t.Parallel()
	p := dragonfly
	p.info = fields(likeRedis) // only the cap gives this server away
	s, cfg := startService(t, p), config("")
	wantText(t, redlock.Init(t.Context(), s.nodes(), cfg), "it shortens the TTL")
	for range 2 { // each client finds the marker of the one before
		_, err := tryAcquire(t, s.nodes(), cfg, "key")
		wantText(t, err, "it shortens the TTL")
		wantText(t, findings(audit(t, s.nodes(), cfg)), "problem: has no valid marker key", "if the server shortens the TTL")
	}
	cfg = config(allowedStrict)
	wantText(t, findings(audit(t, startService(t, dragonfly).nodes(), cfg)), barShortTTL) // before any marker exists
}

func TestInitQuarantinesServerWithoutUptime(t *testing.T) {
	t.Parallel()
	s, cfg := startService(t, serverless), config(allowed)
	check(t, redlock.Init(t.Context(), s.nodes(), cfg))
	_, err := tryAcquire(t, s.nodes(), cfg, "key")
	wantQuarantine(t, err, node.CauseNewMarker)
}

func TestThreeServerlessCachesVoteAfterFirstQuarantine(t *testing.T) {
	t.Parallel()
	var nodes []redlock.Node
	for range 3 {
		nodes = append(nodes, startService(t, serverless).nodes()...)
	}
	_, err := tryAcquire(t, nodes, config(allowed), "key")
	wantQuarantine(t, err, node.CauseNewMarker)
	if strings.Contains(fmt.Sprint(err, audit(t, nodes, config(allowed))), "restarted") {
		t.Errorf("a restart is reported: %v", err)
	}

	l := newLocker(t, nodes, redlock.Config{AllowUnidentified: true, KeyPrefix: "{short}:", TTL: 950 * time.Millisecond, MaxTTL: 950 * time.Millisecond})
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	_, err = l.Acquire(ctx, "other")
	check(t, err)
	poll.UntilWithBackoff(t, "three voters", func() bool {
		report, err := l.Audit(t.Context())
		check(t, err)
		return report.Voters == 3 && report.Nodes[0].Run == ""
	})
}

// Upstash can grant a lock twice without any fault, so only BestEffort accepts it.
func TestUpstashIsRefused(t *testing.T) {
	t.Parallel()
	s := startService(t, upstash)
	for _, cfg := range []redlock.Config{{}, {AllowUnidentified: true}} {
		_, err := tryAcquire(t, s.nodes(), cfg, "key")
		wantText(t, err, "it is Upstash", "use another server")
		wantText(t, redlock.Init(t.Context(), s.nodes(), cfg), "it is Upstash")
		wantText(t, findings(audit(t, s.nodes(), cfg)), barUpstash)
	}
	if keys := s.shard(0).Do("keys", "*"); keys != "[]" {
		t.Errorf("got the keys %s, want none", keys)
	}
	_, err := tryAcquire(t, s.nodes(), config("BestEffort"), "key")
	check(t, err)
}

// AllowUnidentified does not extend to a node that is known to fail over.
func TestSentinelGroupThatDeniesInfoIsRejected(t *testing.T) {
	t.Parallel()
	s := startService(t, services["INFO denied"].profile)
	dial := func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, s.addr())
	}
	// These are the options of a go-redis Sentinel client.
	nodes := []redlock.Node{redlock.Redis(&redis.Options{Addr: "FailoverClient", Dialer: dial, DialTimeout: patience})}
	_, err := tryAcquire(t, nodes, config(allowed), "key")
	wantText(t, err, "it fails over, and does not report its identity", "permit INFO")
	wantText(t, findings(audit(t, nodes, config(allowed))), "problem: is not a voter: it fails over")
}

func TestClockIsCheckedOnServerWithoutTimeInInfo(t *testing.T) {
	t.Parallel()
	server := redisproc.StartForTest(t, redisproc.Options{SkewedClock: true})
	p, cfg := profile{info: fields(likeRedis + "-server_time_usec")}, config("")
	s := startService(t, p, server)
	check(t, s.provision(t, cfg))
	check(t, server.StepClock(time.Hour))
	poll.UntilWithBackoff(t, "the clock step", func() bool { return time.Until(server.Time()) > time.Hour/2 })
	_, err := tryAcquire(t, s.nodes(), cfg, "key")
	wantQuarantine(t, err, node.CauseClockJump)
	if n := audit(t, s.nodes(), cfg).Nodes[0]; n.QuarantineCause != node.CauseClockJump {
		t.Errorf("got %+v, want a quarantine for the clock", n)
	}

	p.blocked = unknown("TIME")
	wantText(t, findings(audit(t, startService(t, p, server).nodes(), cfg)), "warning: does not allow this user to run time", "a jump")
}

func TestAuditRecognizesReplicaThatDisconnectsWriters(t *testing.T) {
	t.Parallel()
	replica := startServer(t)
	replica.Follow(startServer(t))
	wantText(t, findings(audit(t, startService(t, elastiCache(""), replica).nodes(), config(""))), barReplica)
}

func TestAdviceForFullServerNeedsNoCONFIG(t *testing.T) {
	t.Parallel()
	s := startService(t, elastiCache(""), startServer(t, "--maxmemory", "1"))
	wantText(t, checkAgreement(t, s, config("")), "problem: rejects writes (OOM", "give the node more memory")
}
