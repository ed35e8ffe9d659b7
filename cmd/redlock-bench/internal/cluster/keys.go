package cluster

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/harness/nodes"
	"github.com/quorumlock/quorumlock/internal/stored"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// KeyRoot is the start of every key that a benchmark writes.
const KeyRoot = "redlock-bench:"

// Keys returns the keys on d that start with prefix, split into locks and auxiliary keys, which may
// outlive a lock. Those are fence counters, and the queues, flag and reservations of Config.Fair. A
// key of Config.Fair that never expires counts as a lock. Marker keys are omitted.
func Keys(ctx context.Context, d nodes.Direct, prefix string) (locks, auxiliary []string, err error) {
	locks, auxiliary, _, err = scanKeys(ctx, d, prefix)
	return locks, auxiliary, err
}

// scanKeys returns the lock keys and the auxiliary keys on d that start with prefix, as Keys
// classifies them, and the locks' shortest TTL, or zero if none is known.
func scanKeys(ctx context.Context, d nodes.Direct, prefix string) (locks, auxiliary []string, shortest time.Duration, err error) {
	found, auxiliary, err := d.Keys(ctx, prefix)
	if err != nil {
		return found, auxiliary, 0, err
	}
	for keys := range slices.Chunk(found, 1000) {
		pipe := d.Pipeline()
		values, ttls := make([]*redis.StringCmd, len(keys)), make([]*redis.DurationCmd, len(keys))
		for i, key := range keys {
			values[i], ttls[i] = pipe.Get(ctx, key), pipe.PTTL(ctx, key)
		}
		pipe.Exec(ctx) // each command has its own error
		for i, key := range keys {
			value, err := values[i].Result()
			if errors.Is(err, redis.Nil) {
				continue // expired since the scan
			}
			// A key that cannot be read may be a lock.
			expires := err == nil && ttls[i].Err() == nil && ttls[i].Val() != -1
			if expires && (key == prefix+stored.Flag || stored.QueueOwner(key) != "" || value == string(node.Reserved)) {
				auxiliary = append(auxiliary, key)
				continue
			}
			locks = append(locks, key)
			if ttl := ttls[i].Val(); ttl > 0 {
				shortest = min(ttl, cmp.Or(shortest, ttl))
			}
		}
	}
	return locks, auxiliary, shortest, nil
}
