package failover

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/history"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/redlock"
)

// These tests follow the two procedures in docs/servers.md for moving from one slot to
// three shards.

func TestMigrationToShardsWithStop(t *testing.T) {
	ctx := scenario(t)
	c := startShards(ctx, t, redisproc.ClusterOptions{Replicas: -1, NodeTimeout: never})
	old := startLoad(ctx, t, c.cluster, fencedConfig())
	cfg := fencedConfig()
	cfg.KeyPrefix = shardPrefix
	provision(ctx, t, cfg, c.fromClient(t)...)
	holds := old.holds()
	pause(ctx, cfg.MaxTTL+time.Second)

	next := newLoad(ctx, t, cfg)
	next.add("client", c.fromClient(t)...)
	next.addProcess("process", c.url())
	next.waitForLocks(0)
	for _, h := range next.holds() {
		h.Holder += len(old.workers)
		holds = append(holds, h)
	}
	for _, fault := range (history.Run{Holds: holds}).Judge().Faults() { // includes the order of fencing tokens
		t.Error(fault)
	}
}

// doWhileMoving is the recipe in redlock/recipes_example_test.go.
func doWhileMoving(ctx context.Context, from, to *redlock.Locker, key string, work func(context.Context, *redlock.Lease) error) error {
	if from == to {
		return from.Do(ctx, key, work)
	}
	return from.Do(ctx, key, func(ctx context.Context, _ *redlock.Lease) error { return to.Do(ctx, key, work) })
}

func TestMigrationToShardsWithoutStop(t *testing.T) {
	ctx := scenario(t)
	c := startShards(ctx, t, redisproc.ClusterOptions{Replicas: -1, NodeTimeout: never})
	provision(ctx, t, patientConfig(), fromURL(t, c.cluster.url()))
	provision(ctx, t, shardConfig(), c.fromClient(t)...)
	lockers := func() (slot, shards *redlock.Locker) {
		return newLocker(t, patientConfig(), fromURL(t, c.cluster.url())), newLocker(t, shardConfig(), c.fromClient(t)...)
	}
	before, after := lockers()
	slot, shards := lockers()
	// This could not finish if the two kinds excluded each other.
	must(t, doWhileMoving(ctx, before, after, "k", doNothing))

	must(t, doWhileMoving(ctx, slot, shards, "k", func(ctx context.Context, _ *redlock.Lease) error {
		for _, l := range []*redlock.Locker{before, after} {
			if err := l.TryDo(ctx, "k", doNothing); !errors.Is(err, redlock.ErrHeld) {
				t.Errorf("got %v, want ErrHeld", err)
			}
		}
		return nil
	}))
	for _, other := range []*redlock.Locker{before, after} {
		var inside sync.Mutex
		work := func(ctx context.Context, _ *redlock.Lease) error {
			if !inside.TryLock() {
				return errors.New("two holders")
			}
			defer inside.Unlock()
			pause(ctx, 2*time.Millisecond)
			return nil
		}
		for range 50 {
			done := make(chan error)
			go func() { done <- other.Do(ctx, "k", work) }()
			must(t, errors.Join(doWhileMoving(ctx, slot, shards, "k", work), <-done))
		}
	}
}
