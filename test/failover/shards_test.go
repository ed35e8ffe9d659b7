package failover

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/poll"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/internal/stored"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/jobs"
)

// The subtests share a cluster that never fails.
func TestHealthyShards(t *testing.T) {
	redisproc.RequireStrict(t)
	t.Parallel()
	ctx := testContext(t)
	c := startShards(ctx, t, redisproc.ClusterOptions{TLS: true, NodeTimeout: 15 * time.Second})
	provision(ctx, t, shardConfig(), c.fromClient(t)...)
	run := func(name string, test func(context.Context, *testing.T, shardedCluster)) {
		t.Run(name, func(t *testing.T) { test(ctx, t, c) })
	}
	t.Run("client", func(t *testing.T) { checkOperations(ctx, t, shardConfig(), c.fromClient(t)...) })
	t.Run("URL", func(t *testing.T) { checkOperations(ctx, t, shardConfig(), parseNodes(t, c.url())...) })
	run("format", testShardFormat)
	run("braces", testShardKeysWithBraces)
	run("queue", testShardQueue)
	run("semaphore and jobs", testShardSemaphoreAndJobs)
	run("listed twice", testShardListedTwice)
	run("commands", testShardCommands)
}

// newLocker returns a Locker that is connected to all shards. Its waiters do not poll.
func (c shardedCluster) newLocker(ctx context.Context, t *testing.T, name string) *redlock.Locker {
	t.Helper()
	cfg := shardConfig()
	cfg.Name, cfg.TTL, cfg.Backoff = name, cfg.MaxTTL, func(int) time.Duration { return time.Hour }
	l := newLocker(t, cfg, parseNodes(t, c.url())...)
	waitForVoters(ctx, t, l, 3)
	return l
}

// waitForKeys waits until the keys on each shard's master that match pattern are those in
// want, where "TAG" stands for its hash tag.
func (c shardedCluster) waitForKeys(ctx context.Context, t *testing.T, pattern string, want ...string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(ctx, testTimeout/8)
	defer cancel()
	for i, tag := range []string{"{ql1-bhvm}", "{ql2-gmrs}", "{ql3-bgzd}"} {
		poll.NoError(ctx, t, func() error {
			keys, err := c.admin[c.Members()[i]].Keys(ctx, pattern).Result()
			slices.Sort(keys)
			if want := strings.ReplaceAll(fmt.Sprint(want), "TAG", tag); err == nil && fmt.Sprint(keys) != want {
				err = fmt.Errorf("master %d has %v, want %v", i+1, keys, want)
			}
			return err
		})
	}
}

// waitInQueue makes l wait for key until the end of the test.
func waitInQueue(t *testing.T, l *redlock.Locker, key string) {
	var waiting sync.WaitGroup
	t.Cleanup(waiting.Wait)
	waiting.Go(func() { l.Do(t.Context(), key, doNothing) })
}

// These names are a stored format.
func testShardFormat(ctx context.Context, t *testing.T, c shardedCluster) {
	for _, shard := range stored.Shards {
		if slot, err := c.admin[c.Members()[0]].ClusterKeySlot(ctx, shard.Tag).Result(); int(slot) != shard.Slot {
			t.Errorf("%v is in slot %d: %v", shard, slot, err)
		}
	}
	l := c.newLocker(ctx, t, "")
	_, err := l.Acquire(ctx, "format")
	must(t, err)
	must(t, jobs.Ensure(ctx, l.WithoutFencing(), "format2", time.Hour, doNothing))
	waitInQueue(t, c.newLocker(ctx, t, ""), "format")
	c.waitForKeys(ctx, t, "*format*", "lock:TAGformat", "lock:TAGformat2:quorumlock:start", "lock:TAGformat2:quorumlock:success",
		"lock:TAGformat:fence:{lock:format}", "lock:TAGformat:queue:{}")
	c.waitForKeys(ctx, t, "*}quorumlock:*", "lock:TAGquorumlock:marker", "lock:TAGquorumlock:waiting")
}

func testShardKeysWithBraces(ctx context.Context, t *testing.T, c shardedCluster) {
	a, b := c.newLocker(ctx, t, ""), c.newLocker(ctx, t, "")
	for i, braces := range []string{"{user}", "{}", "{", "}", "}{", stored.Shards[1].Tag} {
		key := fmt.Sprint(braces, "braces", i)
		lease, err := a.Acquire(ctx, key)
		must(t, err)
		c.waitForKeys(ctx, t, "*"+key, "lock:TAG"+key)
		c.waitForKeys(ctx, t, "*"+key+":fence*", "lock:TAG"+key+":fence")
		if _, err := b.TryAcquire(ctx, key); !errors.Is(err, redlock.ErrHeld) || lease.Key() != key {
			t.Errorf("%q: got a lease on %q, and then %v", key, lease.Key(), err)
		}
		must(t, lease.Release(ctx))
	}
	for _, reserved := range []string{"k:queue:{}", "k:fence:{lock:k}", "}:fence", stored.Marker} {
		if _, err := a.TryAcquire(ctx, reserved); !errors.Is(err, redlock.ErrInvalid) {
			t.Errorf("%q: %v, want ErrInvalid", reserved, err)
		}
	}
}

func testShardQueue(ctx context.Context, t *testing.T, c shardedCluster) {
	const key = "queued"
	reader, writer := c.newLocker(ctx, t, "reader"), c.newLocker(ctx, t, "writer")
	shared, err := reader.AcquireShared(ctx, key)
	must(t, err)
	must(t, writer.DoShared(ctx, key, doNothing))
	ctx, cancel := context.WithTimeout(ctx, testTimeout/8)
	defer cancel()
	served := make(chan error, 1)
	go func() { served <- writer.Do(ctx, key, doNothing) }()
	poll.NoError(ctx, t, func() error {
		seen, err := reader.Inspect(ctx, key)
		if err == nil && (len(seen.Readers) != 1 || !slices.Equal(seen.Waiters, []redlock.Waiter{{Name: "writer"}})) {
			err = fmt.Errorf("got %v, want a reader and a waiter", seen)
		}
		return err
	})
	// Every member gets every message, so only its channel tells which shard sent one.
	poll.NoError(ctx, t, func() error {
		var channels []string
		for _, s := range c.Members()[:3] {
			channels = append(channels, c.admin[s].PubSubChannels(ctx, "quorumlock:*").Val()...)
		}
		slices.Sort(channels)
		if len(slices.Compact(channels)) != 3 {
			return fmt.Errorf("got channels %q, want one for each shard", channels)
		}
		return nil
	})
	c.waitForKeys(ctx, t, "*queued:queue*", "lock:TAGqueued:queue:{}")
	must(t, shared.Release(ctx))
	must(t, <-served)
}

func testShardSemaphoreAndJobs(ctx context.Context, t *testing.T, c shardedCluster) {
	a, b := newLocker(t, shardConfig(), c.fromClient(t)...), newLocker(t, shardConfig(), c.fromClient(t)...)
	for _, l := range []*redlock.Locker{a, b} {
		_, err := l.AcquireSlot(ctx, "pool", 2)
		must(t, err)
	}
	if _, err := a.TryAcquireSlot(ctx, "pool", 2); !errors.Is(err, redlock.ErrHeld) {
		t.Errorf("a third slot of two: %v, want ErrHeld", err)
	}
	must(t, jobs.Once(ctx, a, "tick", time.Hour, doNothing))
	if err := jobs.Once(ctx, b, "tick", time.Hour, doNothing); !errors.Is(err, jobs.ErrSkipped) {
		t.Errorf("a second run: %v, want ErrSkipped", err)
	}
}

func testShardListedTwice(ctx context.Context, t *testing.T, c shardedCluster) {
	first, second := fromURL(t, c.urlVia(c.Addrs()[0])), fromURL(t, c.urlVia(c.Addrs()[1]))
	l := newLocker(t, shardConfig(), first, second, fromURL(t, c.urlVia(c.Addrs()[2])))
	poll.NoError(ctx, t, func() error {
		_, err := l.TryAcquire(ctx, "twice")
		if err == nil {
			t.Fatal("one shard made a quorum")
		}
		if !strings.Contains(err.Error(), "same server") {
			return err
		}
		return nil
	})
}
