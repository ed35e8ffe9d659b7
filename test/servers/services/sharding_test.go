package services

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/poll"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/jobs"
	"github.com/quorumlock/quorumlock/redlock/node"
)

const huaweiCrossSlot = "ERR 'a' and 'b' not in the same slot"

var shardingProxies = map[string]profile{
	"Codis":                    codis,
	"Predixy":                  predixy,
	"Envoy without INFO":       envoyWithoutInfo,
	"Envoy":                    envoy,
	"recognized proxy":         {info: enterprise.info, routesByFirstKey: true},
	"Alibaba Cloud":            alibaba,
	"Alibaba Cloud, CLIENT ID": rejectsCrossSlot(alibaba.crossSlot),
	"Alibaba Cloud, reworded":  rejectsCrossSlot("ERR eval/evalsha command keys must be in same slot"),
	"Huawei Cloud":             rejectsCrossSlot(huaweiCrossSlot),
	"Huawei Cloud, first key":  {info: fields(likeRedis), blocked: unknown("CLIENT ID"), routesByFirstKey: true},
}

func startSharded(t *testing.T, p profile) *service {
	t.Helper()
	return startService(t, p, startServer(t), startServer(t))
}

// workerKeys returns a key for each of 32 goroutines. None is a prefix of another.
func workerKeys() (keys []string) {
	for i := range 32 {
		keys = append(keys, fmt.Sprintf("key%02d", i))
	}
	return keys
}

// inParallel calls f for each of workerKeys at once, so that their operations share batches.
func inParallel(t *testing.T, f func(i int, key string) error) {
	t.Helper()
	keys := workerKeys()
	errs := make([]error, len(keys))
	var wg sync.WaitGroup
	for i, key := range keys {
		wg.Go(func() { errs[i] = f(i, key) })
	}
	wg.Wait()
	check(t, errors.Join(errs...))
}

// wantHeld returns an error unless another client finds key held.
func wantHeld(ctx context.Context, rival *redlock.Locker, key string) error {
	_, err := rival.TryAcquire(ctx, key)
	if err == nil {
		return fmt.Errorf("%s has two holders", key)
	}
	if errors.Is(err, redlock.ErrHeld) {
		return nil
	}
	return err
}

// wantNoLocks checks that both shards were used, and have no keys but fence counters
// and a marker.
func (s *service) wantNoLocks(t *testing.T) {
	t.Helper()
	for i := range 2 {
		if s.shard(i).Calls("set") == 0 {
			t.Errorf("shard %d was not used", i)
		}
		for key := range strings.FieldsSeq(strings.Trim(s.shard(i).Do("keys", "*"), "[]")) {
			if !strings.Contains(key, ":fence") && !strings.HasSuffix(key, markerKey) {
				t.Errorf("%s is left on shard %d", key, i)
			}
		}
	}
}

func TestLocksWorkBehindShardingProxy(t *testing.T) {
	t.Parallel()
	for name, p := range shardingProxies {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			all := []string{"BestEffort", "Fenced AllowUnidentified"}
			if p.ignoresTags {
				all = append(all, "Fenced AllowUnidentified tag")
			}
			if p.info["run_id"] == fixedRunID {
				all = all[:1] // a recognized proxy otherwise needs a tag that selects one shard
			}
			for _, features := range all {
				t.Run(features, func(t *testing.T) { testLocks(t, startSharded(t, p), features) })
			}
		})
	}
}

func testLocks(t *testing.T, s *service, features string) {
	ctx, cfg := t.Context(), s.provisioned(t, features)
	holder, rival := newLocker(t, s.nodes(), cfg), newLocker(t, s.nodes(), cfg)
	leases := make([]*redlock.Lease, len(workerKeys()))
	for range 2 { // the second round finds the scripts cached
		inParallel(t, func(i int, key string) (err error) {
			leases[i], err = holder.TryAcquire(ctx, key)
			return err
		})
		for _, key := range workerKeys() { // alone, each attempt reaches the key's own shard
			check(t, wantHeld(ctx, rival, key))
		}
		inParallel(t, func(i int, key string) error {
			return errors.Join(leases[i].Extend(ctx, 2*cfg.TTL), wantHeld(ctx, rival, key), leases[i].Release(ctx))
		})
		holder, rival = rival, holder
	}
	s.wantNoLocks(t)
}

func TestFeaturesWorkBehindShardingProxy(t *testing.T) {
	t.Parallel()
	for _, features := range []string{"BestEffort Fair", "Fenced Fair"} {
		t.Run(features, func(t *testing.T) {
			t.Parallel()
			ctx, cancel := context.WithTimeout(t.Context(), patience)
			defer cancel()
			s := startSharded(t, codis)
			cfg := s.provisioned(t, features)
			holder, rival := newLocker(t, s.nodes(), cfg), newLocker(t, s.nodes(), cfg)
			excluding := func(ctx context.Context, lease *redlock.Lease) error {
				return errors.Join(lease.Extend(ctx, 2*cfg.TTL), wantHeld(ctx, rival, lease.Key()))
			}
			inParallel(t, func(_ int, key string) error { return holder.DoShared(ctx, key, excluding) })
			inParallel(t, func(_ int, key string) error { return holder.DoSlot(ctx, key, 2, excluding) })
			check(t, holder.DoAll(ctx, workerKeys(), func(ctx context.Context, _ redlock.Leases) error {
				inParallel(t, func(_ int, key string) error { return wantHeld(ctx, rival, key) })
				return nil
			}))
			inParallel(t, func(_ int, key string) error {
				lease, err := holder.Acquire(ctx, key)
				if err != nil {
					return err
				}
				token, err := lease.HandOver()
				if err != nil {
					return err
				}
				if lease, err = rival.TakeOver(ctx, key, token); err != nil {
					return err
				}
				return lease.Release(ctx)
			})
			s.wantNoLocks(t)

			nothing := func(context.Context, *redlock.Lease) error { return nil }
			inParallel(t, func(_ int, key string) error { return jobs.Once(ctx, holder, key, time.Hour, nothing) })
			inParallel(t, func(_ int, key string) error {
				if err := jobs.Once(ctx, rival, key, time.Hour, nothing); !errors.Is(err, jobs.ErrSkipped) {
					return fmt.Errorf("second run of %s: got %v, want ErrSkipped", key, err)
				}
				return nil
			})
		})
	}
}

func TestLocksShareScriptsWhereOneProcessHoldsThem(t *testing.T) {
	t.Parallel()
	const denied = "NOPERM User app has no permissions to run the 'x' command"
	for name, test := range map[string]struct {
		profile
		features string
	}{
		"Redis":           {plainRedis, "BestEffort"},
		"INFO denied":     {profile{blocked: map[string]string{"INFO": denied}}, "BestEffort"},
		"CLIENT denied":   {profile{info: fields(likeRedis), blocked: map[string]string{"CLIENT": denied}}, "BestEffort"},
		"Kvrocks":         {services["Kvrocks"].profile, "BestEffort"},
		"Codis, tag":      {codis, "BestEffort tag"},
		"Enterprise, tag": {enterprise, "BestEffort tag"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := startService(t, test.profile)
			l := newLocker(t, s.nodes(), config(test.features))
			poll.Until(t, "a script with several locks", func() bool {
				check(t, l.DoAll(t.Context(), workerKeys(), func(context.Context, redlock.Leases) error { return nil }))
				return s.batched.Load()
			})
		})
	}
}

// connect opens a connection without a Locker, so that the test decides what shares a batch.
func connect(t *testing.T, s *service) node.Conn {
	t.Helper()
	conn, err := s.nodes()[0].Connect(t.Context(), patience)
	check(t, err)
	t.Cleanup(func() { conn.Close() })
	return conn
}

func TestResendAfterCrossSlotKeepsOrder(t *testing.T) {
	t.Parallel()
	s := startSharded(t, rejectsCrossSlot(huaweiCrossSlot))
	fenced := func(key string) *node.Op {
		return &node.Op{Kind: node.OpAcquire, Key: key, Token: "first", TTL: time.Hour, Counter: "{" + key + "}:fence", CounterTTL: time.Hour, Fence: 1}
	}
	release := func(key string) *node.Op { return &node.Op{Kind: node.OpRelease, Key: key, Token: "first"} }
	successor := &node.Op{Kind: node.OpAcquire, Key: "passed", Token: "second", TTL: time.Hour}
	batch := []*node.Op{fenced("kept"), fenced("undone"), release("undone"), release("passed"), successor}
	check(t, connect(t, s).Send(t.Context(), batch))
	if batch[0].Reply.Vote != quorum.Granted || !batch[1].Reply.Nothing {
		t.Errorf("got %+v and %+v, want a grant and an acquire without effect", batch[0].Reply, batch[1].Reply)
	}
	for key, want := range map[string]string{"kept": "first", "undone": "", "passed": "second"} {
		if got := s.shard(s.shardOf(key, 2)).Do("get", key); got != want {
			t.Errorf("%s holds %q, want %q", key, got, want)
		}
	}
}

// Earlier releases could leave a key's latest counter on the shard of another key.
func TestFencingTokenExceedsCounterOnWrongShard(t *testing.T) {
	t.Parallel()
	s, cfg := startSharded(t, codis), config("Fenced")
	wrong := startService(t, plainRedis, s.shard(1-s.shardOf(cfg.KeyPrefix+"key", 2)))
	var last *redlock.Lease
	for _, via := range []*service{s, wrong, wrong, s} {
		check(t, via.provision(t, cfg))
		lease, err := tryAcquire(t, via.nodes(), cfg, "key")
		check(t, err)
		check(t, lease.Release(t.Context()))
		if last != nil && lease.Fence() <= last.Fence() {
			t.Errorf("got fencing token %v after %v", lease.Fence(), last.Fence())
		}
		last = lease
	}
}

func TestCodisPassesHealthCheckAndRejectsSubscription(t *testing.T) {
	t.Parallel()
	conn := connect(t, startService(t, codis))
	check(t, conn.Send(t.Context(), nil))
	if err := conn.(node.FairConn).Subscribe(t.Context(), "channel"); !errors.Is(err, errors.ErrUnsupported) {
		t.Errorf("Subscribe returned %v, want ErrUnsupported", err)
	}
}

func TestHealthCheckNoticesReplacedShardOfCodis(t *testing.T) {
	t.Parallel()
	for _, change := range []string{"run_id:other", "role:slave", "master_replid2:1"} {
		s := startService(t, codis)
		conn := connect(t, s)
		s.nextInfo.Store(new(fields(likeRedis + change)))
		if conn.Send(t.Context(), nil) == nil {
			t.Errorf("the health check passed with %s", change)
		}
	}
}

func TestErrorsExplainUnusableProxy(t *testing.T) {
	t.Parallel()
	_, err := tryAcquire(t, startService(t, profile{dropsHello: true}).nodes(), config("BestEffort"), "key")
	wantText(t, err, "rediss://", "twemproxy")

	const advice = "script_check_enable to 0"
	s := startService(t, checksScripts)
	_, err = tryAcquire(t, s.nodes(), config(""), "key")
	wantText(t, err, advice)
	lease, err := tryAcquire(t, s.nodes(), config("BestEffort"), "key")
	check(t, err)
	wantText(t, lease.Extend(t.Context(), time.Hour), advice)
	wantText(t, lease.Release(t.Context()), advice)
}
