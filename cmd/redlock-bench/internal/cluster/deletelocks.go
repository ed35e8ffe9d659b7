package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/cmd/internal/cli"
	"github.com/quorumlock/quorumlock/internal/harness/nodes"
	"github.com/quorumlock/quorumlock/internal/stored"
	"github.com/quorumlock/quorumlock/quorum"
)

// ExpiryLag is how long a key may remain on a node after its client expects it to expire. The
// timers of an embedded server fall behind on a busy machine.
const ExpiryLag = 100 * time.Millisecond

// DeleteLocks deletes the named locks and their fence counters without a scan, which is slow on a
// large database. It returns the locks that were still held: a majority had the same lock token,
// with a TTL above [ExpiryLag]. It also returns an error for each node that fails, unless that
// node's earlier inspection, in found, failed too.
func (c *Cluster) DeleteLocks(ctx context.Context, found []NodeState, prefix string, locks []string) (held []string, failures []error) {
	type lease struct{ lock, token string }
	votes := map[lease]int{}
	var mu sync.Mutex // guards votes and failures
	all := cli.ListNodes(c.URLs)
	cli.FanOut(len(all), func(i int) error {
		timeout := ConnectTimeout
		if found[i].Err != nil {
			timeout /= 6 // it may have recovered, but probably still hangs
		}
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		tokens, err := c.deleteOnNode(ctx, all[i], prefix, locks)
		mu.Lock()
		defer mu.Unlock()
		if err != nil && found[i].Err == nil {
			failures = append(failures, fmt.Errorf("keys may be left on %s until they expire: %w", all[i], err))
		}
		for lock, token := range tokens {
			votes[lease{lock, token}]++
		}
		return nil
	})
	for l, n := range votes {
		if n >= quorum.Majority(len(all)) {
			held = append(held, l.lock)
		}
	}
	slices.Sort(held)
	return held, failures
}

// deleteOnNode deletes locks and their fence counters from n. So that the caller can detect leaks, it returns the
// token of each lock that was still held, by name. It omits locks that were about to expire (within ExpiryLag).
func (c *Cluster) deleteOnNode(ctx context.Context, n cli.Node, prefix string, locks []string) (map[string]string, error) {
	d, err := c.NewMasterClient(ctx, n, prefix)
	if err != nil {
		return nil, err
	}
	defer d.Close()
	pipe := d.Pipeline()
	var keys []string
	values, ttls := make([]*redis.StringCmd, len(locks)), make([]*redis.DurationCmd, len(locks))
	for i, lock := range locks {
		key := n.Shard.AddTag(prefix, prefix+lock)
		values[i], ttls[i] = pipe.Get(ctx, key), pipe.PTTL(ctx, key)
		keys = append(keys, key, n.Shard.AddTag(prefix, stored.Counter(prefix+lock)))
	}
	deleted := pipe.Del(ctx, keys...)
	if _, err := pipe.Exec(ctx); err != nil && !errors.Is(err, redis.Nil) {
		return nil, err
	}
	tokens := map[string]string{}
	for i, lock := range locks {
		if values[i].Err() == nil && ttls[i].Val() > ExpiryLag {
			tokens[lock] = values[i].Val()
		}
	}
	return tokens, checkDeleted(ctx, d, deleted.Err(), keys...)
}

// checkDeleted returns err, the result of deleting keys from d. If err is an error reply but none
// of the keys exists, it returns nil: a server that rejects writes, such as a replica, may never
// have had them.
func checkDeleted(ctx context.Context, d nodes.Direct, err error, keys ...string) error {
	if _, rejected := errors.AsType[redis.Error](err); !rejected {
		return err
	}
	for range 10 { // retry, because a replica's master may be deleting them
		values, readErr := d.MGet(ctx, keys...).Result()
		if readErr != nil {
			break
		}
		if !slices.ContainsFunc(values, func(v any) bool { return v != nil }) {
			return nil
		}
		clock.Sleep(ctx, clock.System{}, 50*time.Millisecond)
	}
	return err
}
