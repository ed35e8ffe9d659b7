package pause

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/bsm/redislock"
	"github.com/go-redsync/redsync/v4"
	"github.com/go-redsync/redsync/v4/redis/goredis/v9"
	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/redlock"
)

// A library opens clients that last until the end of the test.
type library struct {
	name string
	open func(t testing.TB, d *deployment) client
}

var (
	byDefault  = library{"default", func(t testing.TB, d *deployment) client { return openQuorumlock(t, d, d.defaultConfig()) }}
	bestEffort = library{"BestEffort", func(t testing.TB, d *deployment) client { return openQuorumlock(t, d, d.bestEffortConfig()) }}
	peers      = []library{{"redislock", openRedislock}, {"redsync", openRedsync}}
	libraries  = append([]library{byDefault, bestEffort}, peers...)
)

// A client acquires locks. Both functions return errHeld if key has another holder.
type client struct {
	try  func(ctx context.Context, key string) (lease, error) // makes one attempt
	wait func(ctx context.Context, key string) (lease, error) // may retry by itself
}

var errHeld = errors.New("held")

type lease struct {
	valid   func() bool // whether the holder may still rely on the lock
	release func(context.Context)
}

func openQuorumlock(t testing.TB, d *deployment, cfg redlock.Config) client {
	l, err := redlock.New(d.nodes(t), cfg)
	must(t, err)
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		l.Close(ctx) // fails if a server is down
	})
	renewed := func(held *redlock.Lease, err error) (lease, error) {
		if errors.Is(err, redlock.ErrHeld) {
			return lease{}, errHeld
		} else if err != nil {
			return lease{}, err
		}
		held.KeepAlive()
		return lease{func() bool { return held.Remaining() > 0 }, func(ctx context.Context) { held.Release(ctx) }}, nil
	}
	return client{
		try:  func(ctx context.Context, key string) (lease, error) { return renewed(l.TryAcquire(ctx, key)) },
		wait: func(ctx context.Context, key string) (lease, error) { return renewed(l.Acquire(ctx, key)) },
	}
}

// retryDelay is the time between a peer's attempts. quorumlock's backoff starts at 2 ms,
// and grows to 250 ms. The meter retries for the peers, because redislock does not retry
// after an error.
const retryDelay = 2 * time.Millisecond

// peerClient returns a go-redis client without the delays that its defaults add to an
// outage: it does not back off, and reloads a Cluster's slot map as often as it can, about
// every 200 ms.
func peerClient(t testing.TB, d *deployment) redis.UniversalClient {
	// After this many failed dials, a pool dials only once a second.
	const poolSize = 1 << 16
	var c redis.UniversalClient
	switch {
	case d.cluster != nil:
		c = redis.NewClusterClient(&redis.ClusterOptions{
			Addrs: d.cluster.Addrs(), PoolSize: poolSize, DialerRetries: 1,
			MaxRedirects: 1, MinRetryBackoff: -1, MaxRetryBackoff: -1, ClusterStateReloadInterval: 100 * time.Millisecond,
		})
	case d.group != nil:
		c = redis.NewFailoverClient(&redis.FailoverOptions{
			MasterName: d.group.MasterName(), SentinelAddrs: d.group.SentinelAddrs(), PoolSize: poolSize, DialerRetries: 1, MaxRetries: -1,
		})
	default:
		c = redis.NewClient(&redis.Options{Addr: d.server.Addr(), PoolSize: poolSize, DialerRetries: 1, MaxRetries: -1})
	}
	t.Cleanup(func() { c.Close() })
	return c
}

// The peers do not renew leases. At the default TTL, a lease outlasts every event.

func openRedislock(t testing.TB, d *deployment) client {
	l := redislock.New(peerClient(t, d))
	try := func(ctx context.Context, key string) (lease, error) {
		until := time.Now().Add(d.ttl)
		held, err := l.Obtain(ctx, peerTag+key, d.ttl, nil)
		if errors.Is(err, redislock.ErrNotObtained) {
			return lease{}, errHeld
		} else if err != nil {
			return lease{}, err
		}
		return lease{func() bool { return time.Now().Before(until) }, func(ctx context.Context) { held.Release(ctx) }}, nil
	}
	return client{try, try}
}

func openRedsync(t testing.TB, d *deployment) client {
	l := redsync.New(goredis.NewPool(peerClient(t, d)))
	try := func(ctx context.Context, key string) (lease, error) {
		m := l.NewMutex(peerTag+key, redsync.WithExpiry(d.ttl))
		err := m.TryLockContext(ctx)
		if _, taken := errors.AsType[*redsync.ErrTaken](err); taken {
			return lease{}, errHeld
		} else if err != nil {
			return lease{}, err
		}
		return lease{func() bool { return time.Now().Before(m.Until()) }, func(ctx context.Context) { m.UnlockContext(ctx) }}, nil
	}
	return client{try, try}
}
