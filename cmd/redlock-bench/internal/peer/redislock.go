package peer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/bsm/redislock"
	"github.com/redis/go-redis/v9"
)

// redislock has no default TTL, and by default does not retry.
const (
	redislockTTL   = 10 * time.Second
	redislockRetry = 5 * time.Millisecond // delay between attempts
)

var redislockLibrary = Library{
	Name: "redislock", Title: "redislock, one node", Module: "github.com/bsm/redislock", Single: true, pooled: true,
	Setup: fmt.Sprintf("TTL %v (no default); retries every %v (default: never, so it cannot wait for a lock); a go-redis client with %s", redislockTTL, redislockRetry, poolSetup),
	Does:  []string{"a lock on a single node"},
	DoesNot: []string{
		"tolerance of node failure", "fencing tokens", "renewal", "loss notification", "fairness",
	},
	// The script calls MSET only if go-redis resends it after a lost reply.
	Commands: []string{"msetnx", "getrange", "mset"},
	open:     openRedislock,
}

// redislockLocker adapts a redislock client to [Locker].
type redislockLocker struct {
	*redislock.Client
	redis   *redis.Client      // the connection pool that the embedded Client uses, kept for Close
	prefix  string             // prepended to every key
	ttl     time.Duration      // TTL of every lock
	options *redislock.Options // passed to Obtain, to retry every redislockRetry
}

// openRedislock returns a Locker that uses redislock on the first node of s.
func openRedislock(s Site) (Locker, error) {
	c, err := s.newClient(0)
	if err != nil {
		return nil, err
	}
	return &redislockLocker{
		Client: redislock.New(c), redis: c, prefix: s.Prefix, ttl: cmp.Or(s.TTL, redislockTTL),
		options: &redislock.Options{RetryStrategy: redislock.LinearBackoff(redislockRetry)},
	}, nil
}

// Acquire waits for key until ctx is done. It calls Obtain in a loop, because
// Obtain times out after one TTL if ctx has no deadline.
func (l *redislockLocker) Acquire(ctx context.Context, key string) (Lease, error) {
	for {
		lock, err := l.Obtain(ctx, l.prefix+key, l.ttl, l.options)
		if err == nil {
			return lock, nil
		}
		if ctx.Err() != nil || !errors.Is(err, context.DeadlineExceeded) {
			return nil, err
		}
	}
}

func (l *redislockLocker) Close(context.Context) error { return l.redis.Close() }
