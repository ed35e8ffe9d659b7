package peer

import (
	"cmp"
	"context"
	"time"

	"github.com/bsm/redislock"
	"github.com/redis/go-redis/v9"
)

// redislockRetry is the delay between redislock's attempts. By default,
// redislock does not retry.
const redislockRetry = 5 * time.Millisecond

var redislockLock = Lock{
	Name: "redislock", Title: "redislock, one node", Module: "github.com/bsm/redislock", Single: true,
	Setup: "TTL 10 s, retries every 5 ms (neither has a default); a default go-redis client",
	Does:  []string{"a lock on a single node"},
	DoesNot: []string{
		"tolerance of node failure", "fencing tokens", "renewal", "loss notification", "fairness",
	},
	open: openRedislock,
}

type redislockLocker struct {
	*redislock.Client
	redis   *redis.Client
	prefix  string
	ttl     time.Duration
	options *redislock.Options
}

func openRedislock(s Site) (Locker, error) {
	opts, err := redis.ParseURL(s.URLs[0])
	if err != nil {
		return nil, err
	}
	c := redis.NewClient(opts)
	return &redislockLocker{
		Client: redislock.New(c), redis: c, prefix: s.Prefix, ttl: cmp.Or(s.TTL, 10*time.Second),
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
		if ctx.Err() != nil || err != context.DeadlineExceeded {
			return nil, err
		}
	}
}

func (l *redislockLocker) Close(context.Context) error { return l.redis.Close() }
