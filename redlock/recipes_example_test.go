package redlock_test

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"time"

	"github.com/quorumlock/quorumlock/redlock"
)

// soon waits up to patience for the lock on key, and then calls work under it.
// The timeout does not apply to work, whose context is canceled when ctx is
// done or the lock is lost.
func soon(ctx context.Context, locker *redlock.Locker, key string, patience time.Duration, work func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	timeout := time.AfterFunc(patience, func() { cancel(context.DeadlineExceeded) })
	defer timeout.Stop()
	return locker.Do(ctx, key, func(ctx context.Context, _ *redlock.Lease) error {
		timeout.Stop()
		return work(ctx)
	})
}

// runJob calls work under the lock that a producer handed over with the job. If
// the token has expired or been used, it waits for the lock instead. work must
// therefore check whether the job is already done.
func runJob(ctx context.Context, locker *redlock.Locker, key, token string, work func(context.Context, *redlock.Lease) error) error {
	lease, err := locker.TakeOver(ctx, key, token)
	if errors.Is(err, redlock.ErrLost) {
		lease, err = locker.Acquire(ctx, key)
	}
	if err != nil {
		return err // let the queue deliver the job again
	}
	defer lease.Release(ctx)
	lease.KeepAlive()
	working, cancel := context.WithCancel(lease.Context())
	defer cancel()
	defer context.AfterFunc(ctx, cancel)()
	return errors.Join(work(working, lease), context.Cause(lease.Context()))
}

// A request handler locks an order, and a worker continues under the same lock.
func ExampleLocker_TakeOver() {
	ctx := context.Background()
	locker, err := redlock.Dial(urls, redlock.Config{})
	if err != nil {
		return
	}
	defer locker.Close(ctx)

	// In the handler:
	lease, err := locker.Acquire(ctx, "order:7")
	if err != nil {
		return
	}
	token, err := lease.HandOver() // send the token with the job
	if err != nil {
		return
	}

	// In the worker:
	lease, err = locker.TakeOver(ctx, "order:7", token)
	if err != nil {
		return // ErrLost: the token has expired or been used
	}
	defer lease.Release(ctx)
	lease.KeepAlive()
	fmt.Println(placeOrder(lease.Context()))
}

// A cache stores values that are shared between processes and can expire.
type cache interface {
	Get(ctx context.Context, key string) (value string, found bool)
	Set(ctx context.Context, key, value string)
}

// cached returns the cached value for key. On a miss, one process builds the
// value while the others wait, which prevents a cache stampede.
func cached(ctx context.Context, locker *redlock.Locker, c cache, key string, build func(context.Context) (string, error)) (string, error) {
	value, found := c.Get(ctx, key)
	if found {
		return value, nil
	}
	err := locker.Do(ctx, "build:"+key, func(ctx context.Context, _ *redlock.Lease) (err error) {
		if value, found = c.Get(ctx, key); found { // another process built it during the wait
			return nil
		}
		if value, err = build(ctx); err == nil {
			c.Set(ctx, key, value)
		}
		return err
	})
	return value, err
}

// sets shards locks across several node sets. Each set's name must never
// change.
type sets map[string]*redlock.Locker

// of returns the Locker for key by rendezvous hashing: the set whose name has
// the highest hash with key wins. Adding a set moves only the keys that the new
// set takes over.
func (s sets) of(key string) *redlock.Locker {
	var locker *redlock.Locker
	var highest uint64
	var its string
	for name, l := range s {
		h := fnv.New64a()
		fmt.Fprintf(h, "%s\x00%s", key, name)
		if sum := mixed(h.Sum64()); locker == nil || sum > highest || sum == highest && name > its {
			locker, highest, its = l, sum, name
		}
	}
	return locker
}

// mixed scrambles the bits of x, so that similar strings get unrelated hashes.
func mixed(x uint64) uint64 {
	x ^= x >> 33
	x *= 0xff51afd7ed558ccd
	x ^= x >> 33
	x *= 0xc4ceb9fe1a85ec53
	return x ^ x>>33
}

// doWhileMoving is like Do, for use while a node set is being added. It locks
// key in both its old and its new set, which excludes clients that use either
// layout.
func doWhileMoving(ctx context.Context, before, after sets, key string, fn func(ctx context.Context) error) error {
	was, will := before.of(key), after.of(key)
	return was.Do(ctx, key, func(ctx context.Context, _ *redlock.Lease) error {
		if was == will {
			return fn(ctx)
		}
		return will.Do(ctx, key, func(ctx context.Context, _ *redlock.Lease) error { return fn(ctx) })
	})
}
