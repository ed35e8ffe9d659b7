package redisproc

import (
	"context"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/harness/proc"
)

// StartRedis starts three servers until the test ends, and returns their clients and URLs.
func StartRedis(t T) (clients []*redis.Client, urls []string) {
	t.Helper()
	for range 3 {
		addr := StartForTest(t, Options{}).Addr()
		c := redis.NewClient(&redis.Options{Addr: addr})
		t.Cleanup(func() { c.Close() })
		clients, urls = append(clients, c), append(urls, "redis://"+addr)
	}
	return clients, urls
}

// SetKey sets key to value, or fails the test. A ttl of zero means no expiry.
func SetKey(tb proc.TB, c *redis.Client, key, value string, ttl time.Duration) {
	tb.Helper()
	if err := c.Set(context.Background(), key, value, ttl).Err(); err != nil {
		tb.Fatalf("%v", err)
	}
}
