package cluster

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/cli"
	"github.com/quorumlock/quorumlock/internal/keyname"
	"github.com/quorumlock/quorumlock/quorum"
)

// expiryLag is how long a key may outlast its client's estimate. The timers of an embedded server
// fall behind on a busy machine.
const expiryLag = 100 * time.Millisecond

// DeleteLocks deletes the named locks and their fence counters, and returns the locks that were
// still held by a majority. It needs no scan, which is slow on a large database. It skips the nodes
// that did not reply according to found, and ignores errors, because the keys expire anyway.
func (c *Cluster) DeleteLocks(ctx context.Context, found []NodeState, prefix string, locks []string) (held []string) {
	ctx, cancel := context.WithTimeout(ctx, ConnectTimeout)
	defer cancel()
	type lease struct{ lock, token string }
	votes := map[lease]int{}
	var mu sync.Mutex // guards votes
	all := cli.ListNodes(c.URLs)
	cli.FanOut(len(all), func(i int) error {
		if err := found[i].Err; err != nil && !errors.As(err, new(redis.Error)) {
			return err
		}
		tokens := c.deleteOnNode(ctx, all[i], prefix, locks)
		mu.Lock()
		defer mu.Unlock()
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
	return held
}

// deleteOnNode deletes locks and their counters from n, and returns the token that each lock had.
func (c *Cluster) deleteOnNode(ctx context.Context, n cli.Node, prefix string, locks []string) map[string]string {
	d, err := c.NewMasterClient(ctx, n, prefix)
	if err != nil {
		return nil
	}
	defer d.Close()
	pipe := d.Pipeline()
	values, ttls := make([]*redis.StringCmd, len(locks)), make([]*redis.DurationCmd, len(locks))
	for i, lock := range locks {
		key := n.Shard.AddTag(prefix, prefix+lock)
		values[i], ttls[i] = pipe.Get(ctx, key), pipe.PTTL(ctx, key)
		pipe.Del(ctx, key, n.Shard.AddTag(prefix, keyname.Counter(prefix+lock)))
	}
	pipe.Exec(ctx) // each command has its own error
	tokens := map[string]string{}
	for i, lock := range locks {
		if values[i].Err() == nil && ttls[i].Val() > expiryLag {
			tokens[lock] = values[i].Val()
		}
	}
	return tokens
}
