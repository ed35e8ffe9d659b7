package peer

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sync"

	"github.com/redis/go-redis/v9"
)

// poolSetup describes the go-redis pool in [Library.Setup].
const poolSetup = "the better of its default pool and one connection per concurrent call"

// dialBatch is the number of connections that fillPool opens at a time, so that
// TLS handshakes do not time out while they wait for the server.
const dialBatch = 32

// NeedsLargerPool reports whether the given number of concurrent calls would
// wait for connections of go-redis's default pool. It returns false if l does
// not use that pool, or if one of the URLs that l uses limits the pool itself.
func (l Library) NeedsLargerPool(urls []string, calls int) bool {
	if l.Single && len(urls) > 1 {
		urls = urls[:1]
	}
	return l.pooled && calls > defaultPoolSize() && !slices.ContainsFunc(urls, limitsPool)
}

// defaultPoolSize returns the number of connections in go-redis's default pool.
func defaultPoolSize() int { return 10 * runtime.GOMAXPROCS(0) }

// limitsPool reports whether url sets a number of connections.
func limitsPool(url string) bool {
	opts, err := redis.ParseURL(url)
	if err != nil {
		return false
	}
	return opts.PoolSize > 0 || opts.MaxActiveConns > 0 || opts.MaxIdleConns > 0
}

// newClient returns a go-redis client for node i. If s.PoolSize is set, it opens
// all connections first, unless the node is down.
func (s Site) newClient(i int) (*redis.Client, error) {
	opts, err := redis.ParseURL(s.URLs[i])
	if err != nil {
		return nil, err
	}
	if err := s.Certificates.Apply(opts.TLSConfig); err != nil {
		return nil, err
	}
	if s.PoolSize == 0 {
		return redis.NewClient(opts), nil
	}
	opts.PoolSize = s.PoolSize
	c := redis.NewClient(opts)
	if slices.Contains(s.Down, i) {
		return c, nil
	}
	if err := fillPool(context.Background(), c, s.Prefix+"pool"); err != nil {
		c.Close()
		return nil, fmt.Errorf("open %d connections to node %d: %w", s.PoolSize, i+1, err)
	}
	return c, nil
}

// fillPool opens every connection of c's pool by reading key through it. MinIdleConns is not
// enough: it dials in the background, and leaves HELLO and authentication to the first command.
func fillPool(ctx context.Context, c *redis.Client, key string) error {
	conns := make([]*redis.Conn, c.Options().PoolSize)
	for i := range conns {
		conns[i] = c.Conn()
		defer conns[i].Close() // returns the connection to the pool
	}
	// Run the first handshake alone, because it changes options that the Conns share without a lock.
	batches := slices.AppendSeq([][]*redis.Conn{conns[:1]}, slices.Chunk(conns[1:], dialBatch))
	for _, batch := range batches {
		errs := make([]error, len(batch))
		var wg sync.WaitGroup
		for i, conn := range batch {
			wg.Go(func() { errs[i] = conn.Get(ctx, key).Err() })
		}
		wg.Wait()
		for _, err := range errs {
			if err != nil && !errors.Is(err, redis.Nil) {
				return err
			}
		}
	}
	return nil
}
