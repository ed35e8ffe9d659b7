package load

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"time"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/cluster"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/peer"
)

// NewKeyPrefix returns a unique prefix for the keys of one run. Its hash tag keeps the
// keys in one slot on a node in cluster mode. Shards add their own tags instead.
func NewKeyPrefix(nodes cli.NodeSet) string {
	b := make([]byte, 8)
	rand.Read(b) // never fails
	if nodes.HasShards() {
		return cluster.KeyRoot + hex.EncodeToString(b) + ":"
	}
	return cluster.KeyRoot + "{" + hex.EncodeToString(b) + "}:"
}

// WarmUp acquires and releases a lock with each locker, so that it connects before a measurement.
func WarmUp(ctx context.Context, lockers []peer.Locker, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return Parallel(len(lockers), func(i int) error {
		lease, err := lockers[i].Acquire(ctx, fmt.Sprint("warm-up:", i))
		if err == nil {
			lease.Release(ctx) // on failure, the lock expires
		}
		return err
	})
}

// CloseAll closes lockers concurrently, which releases their leases, even if ctx is canceled.
func CloseAll(ctx context.Context, lockers []peer.Locker) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cli.CloseTimeout)
	defer cancel()
	return Parallel(len(lockers), func(i int) error { return lockers[i].Close(ctx) })
}

// Parallel calls do(0) through do(n-1) concurrently, waits for all calls and joins their errors.
func Parallel(n int, do func(i int) error) error {
	return errors.Join(cli.FanOut(n, do)...)
}

// StopTimeout is how long calls may take to return when a workload ends.
const StopTimeout = 200 * time.Millisecond

// StartBlocked acquires one key with holder, and starts workers that all keep trying for that key.
// The caller must not use holder for anything else. end stops the workers and releases the key.
func (l Config) StartBlocked(ctx context.Context, holder peer.Locker, epoch time.Time) (c *Pool, end func(), err error) {
	in, cancel := context.WithTimeout(ctx, cluster.ConnectTimeout)
	defer cancel()
	lease, err := holder.Acquire(in, "busy")
	if err != nil {
		return nil, nil, fmt.Errorf("hold the busy key: %w", err)
	}
	if known, is := lease.(peer.RenewableLease); is {
		known.KeepAlive()
	}
	l.Name, l.Keys = "busy", func(int) []string { return []string{"busy"} }
	c = l.Start(ctx, epoch)
	return c, func() {
		c.Stop(StopTimeout)
		lease.Release(context.WithoutCancel(ctx))
	}, nil
}
