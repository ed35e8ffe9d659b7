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

var redislockLock = Lock{
	Name: "redislock", Title: "redislock, one node", Module: "github.com/bsm/redislock", Single: true,
	Setup: fmt.Sprintf("TTL %v (no default); retries every %v (default: never, so it cannot wait for a lock); a default go-redis client", redislockTTL, redislockRetry),
	Does:  []string{"a lock on a single node"},
	DoesNot: []string{
		"tolerance of node failure", "fencing tokens", "renewal", "loss notification", "fairness",
	},
	// The script calls MSET only if go-redis resends it after a lost reply.
	Commands: [][]string{{"msetnx"}, {"getrange"}, {"mset"}},
	open:     openRedislock,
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
	if err == nil {
		err = s.Certificates.Apply(opts.TLSConfig)
	}
	if err != nil {
		return nil, err
	}
	c := redis.NewClient(opts)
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
