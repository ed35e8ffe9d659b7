package failover

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/poll"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/jobs"
	"github.com/quorumlock/quorumlock/redlocktest"
)

func TestAnyBracesWorkOnEveryDeployment(t *testing.T) {
	run := func(name, keyPrefix string, start func(context.Context, *testing.T) []redlock.Node) {
		t.Run(name, func(t *testing.T) {
			ctx := scenario(t)
			cfg := redlock.Config{Fenced: true, Fair: true, KeyPrefix: keyPrefix, TTL: 5 * time.Second, MaxTTL: 5 * time.Second, NodeTimeout: time.Second}
			nodes := start(ctx, t)
			provision(ctx, t, cfg, nodes...)
			a, b := newLocker(t, cfg, nodes...), newLocker(t, cfg, nodes...)
			waitForVoters(ctx, t, a, len(nodes))
			waitForVoters(ctx, t, b, len(nodes))
			checkKeysWithBraces(ctx, t, a, b)
		})
	}
	startNode := func(ctx context.Context, t *testing.T, o redisproc.Options, setup ...any) []redlock.Node {
		s := redisproc.StartForTest(t, o).Server
		must(t, connect(t, s).Do(ctx, setup...).Err())
		return parseNodes(t, "redis://"+s.Addr())
	}
	run("standalone with ACL", "lock:", func(ctx context.Context, t *testing.T) []redlock.Node {
		return startNode(ctx, t, redisproc.Options{}, "acl", "setuser", "default", "resetkeys", "~lock:*")
	})
	run("single-node cluster", "lock:", func(ctx context.Context, t *testing.T) []redlock.Node {
		addSlots := []any{"cluster", "addslots"}
		for slot := range 16384 {
			addSlots = append(addSlots, slot)
		}
		return startNode(ctx, t, redisproc.ClusterModeOptions(t), addSlots...)
	})
	run("Sentinel", "lock:", func(ctx context.Context, t *testing.T) []redlock.Node {
		return parseNodes(t, startSentinels(ctx, t, redisproc.SentinelOptions{DownAfter: never, Args: anyLag}).url())
	})
	run("one slot", prefix, func(ctx context.Context, t *testing.T) []redlock.Node {
		return parseNodes(t, startCluster(ctx, t, redisproc.ClusterOptions{Replicas: -1, NodeTimeout: never}).url())
	})
	run("three shards", "lock:", func(ctx context.Context, t *testing.T) []redlock.Node {
		return parseNodes(t, startShards(ctx, t, redisproc.ClusterOptions{Replicas: -1, NodeTimeout: never}).url())
	})
	t.Run("redlocktest", func(t *testing.T) {
		nodes, cfg := redlocktest.NewNodes(3), redlock.Config{Fenced: true, Fair: true, NodeTimeout: time.Second}
		checkKeysWithBraces(testContext(t), t, nodes.Locker(t, cfg), nodes.Locker(t, cfg))
	})
}

// checkKeysWithBraces uses every kind of lock. Both Lockers must set Fenced and Fair.
func checkKeysWithBraces(ctx context.Context, t *testing.T, a, b *redlock.Locker) {
	keys := []string{"a}b", "{}x", "a{b", "}{", "{", "}", "{}{a}", "{a}b"}
	succeed := func(context.Context, *redlock.Lease) error { return nil }
	for _, key := range keys {
		first, err := a.Acquire(ctx, key)
		must(t, err)
		if _, err := b.TryAcquire(ctx, key); !errors.Is(err, redlock.ErrHeld) {
			t.Fatalf("%q: got %v, want ErrHeld", key, err)
		}
		token, err := first.HandOver()
		must(t, err)
		held, err := b.TakeOver(ctx, key, token)
		must(t, err)
		must(t, held.Extend(ctx, 5*time.Second))

		done := make(chan error, 1)
		go func() {
			done <- a.Do(ctx, key, func(_ context.Context, next *redlock.Lease) error {
				if next.Fence() <= held.Fence() {
					return fmt.Errorf("%q: fencing token %v follows %v", key, next.Fence(), held.Fence())
				}
				return nil
			})
		}()
		poll.NoError(ctx, t, func() error {
			state, err := b.Inspect(ctx, key)
			if err == nil && len(state.Waiters) != 1 {
				return fmt.Errorf("%q has %d waiters, want 1", key, len(state.Waiters))
			}
			return err
		})
		must(t, held.Release(ctx))
		must(t, <-done)

		must(t, a.DoShared(ctx, key, func(context.Context, *redlock.Lease) error { return b.DoShared(ctx, key, succeed) }))
		must(t, a.DoSlot(ctx, key, 2, func(context.Context, *redlock.Lease) error { return b.DoSlot(ctx, key, 2, succeed) }))
		must(t, jobs.Once(ctx, a, "job:"+key, time.Hour, succeed))
		if err := jobs.Once(ctx, b, "job:"+key, time.Hour, succeed); !errors.Is(err, redlock.ErrHeld) {
			t.Errorf("second run of job %q: got %v, want ErrHeld", key, err)
		}
	}
	must(t, a.DoAll(ctx, keys, func(context.Context, redlock.Leases) error { return nil }))
}
