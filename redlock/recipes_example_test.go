package redlock_test

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"time"

	"github.com/quorumlock/quorumlock/redlock"
)

// onceFor runs a job that many hosts start at about the same time, on one of them. The lock is
// held for atLeast, also when the job is done before: a host whose clock is late by less
// finds it taken. ran is false where another host has it.
func onceFor(ctx context.Context, locker *redlock.Locker, name string, atLeast time.Duration, job func(context.Context) error) (ran bool, err error) {
	err = locker.TryDo(ctx, "cron:"+name, func(ctx context.Context, _ *redlock.Lease) error {
		over := time.After(atLeast)
		err := job(ctx)
		select {
		case <-over:
		case <-ctx.Done():
		}
		return err
	})
	ran = redlock.Ran(err)
	if !ran && errors.Is(err, redlock.ErrHeld) {
		return false, nil
	}
	return ran, err
}

// soon does work under the lock on key if it gets that within patience. The work may take
// longer; its context ends with ctx, or when the lock is lost.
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

// A nightly report that cron starts on every host.
func Example_cron() {
	locker, err := redlock.Dial(urls, redlock.Config{})
	if err != nil {
		return
	}
	defer locker.Close(context.Background())
	ran, err := onceFor(context.Background(), locker, "report", 30*time.Second, placeOrder)
	fmt.Println(ran, err)
}

// lead has one of all processes run work at a time, until ctx ends. work has to return
// when its context ends, which it does before another process becomes the leader.
func lead(ctx context.Context, locker *redlock.Locker, work func(context.Context) error) error {
	for ctx.Err() == nil {
		err := locker.Do(ctx, "leader", func(ctx context.Context, _ *redlock.Lease) error { return work(ctx) })
		if err != nil && !errors.Is(err, redlock.ErrLost) {
			return err
		}
	}
	return context.Cause(ctx)
}

// One leader, who stops in time when it loses the lock, and stands for it again.
func Example_leader() {
	locker, err := redlock.Dial(urls, redlock.Config{TTL: 5 * time.Second}) // how long there is none when one crashes
	if err != nil {
		return
	}
	defer locker.Close(context.Background())
	fmt.Println(lead(context.Background(), locker, func(ctx context.Context) error {
		for tick := time.Tick(time.Second); ; {
			select {
			case <-tick:
				placeOrder(ctx)
			case <-ctx.Done():
				return nil
			}
		}
	}))
}

// cache is what many processes read, and one is to make when it has ended.
type cache interface {
	Get(ctx context.Context, key string) (value string, found bool)
	Set(ctx context.Context, key, value string)
}

// cached is what the cache has for key. If it has nothing, one process makes it, and the
// others wait for that.
func cached(ctx context.Context, locker *redlock.Locker, c cache, key string, build func(context.Context) (string, error)) (string, error) {
	value, found := c.Get(ctx, key)
	if found {
		return value, nil
	}
	err := locker.Do(ctx, "build:"+key, func(ctx context.Context, _ *redlock.Lease) (err error) {
		if value, found = c.Get(ctx, key); found { // another has, while this one waited
			return nil
		}
		if value, err = build(ctx); err == nil {
			c.Set(ctx, key, value)
		}
		return err
	})
	return value, err
}

// oneOf acquires one of n locks, so that n may hold one at a time. They are tried from a random
// one on; if all are taken the error is ErrHeld.
func oneOf(ctx context.Context, locker *redlock.Locker, name string, n int) (lease *redlock.Lease, err error) {
	first := rand.IntN(n)
	for i := range n {
		lease, err = locker.TryAcquire(ctx, fmt.Sprintf("%s:%d", name, (first+i)%n))
		if !errors.Is(err, redlock.ErrHeld) {
			break
		}
	}
	return lease, err
}

// sets are several sets of nodes, each with a name that stays, over which locks are spread.
type sets map[string]*redlock.Locker

// of is the set that has a key: the one whose name together with the key has the highest
// hash. So a new set takes its share of keys from all others, and no other key moves.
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

// mixed spreads what hashes of similar texts have in common.
func mixed(x uint64) uint64 {
	x ^= x >> 33
	x *= 0xff51afd7ed558ccd
	x ^= x >> 33
	x *= 0xc4ceb9fe1a85ec53
	return x ^ x>>33
}

// doWhileMoving is Do while a set is being added: the lock is held where it was and where it
// will be. Those who know only one of the two are excluded either way.
func doWhileMoving(ctx context.Context, before, after sets, key string, fn func(ctx context.Context) error) error {
	was, will := before.of(key), after.of(key)
	return was.Do(ctx, key, func(ctx context.Context, _ *redlock.Lease) error {
		if was == will {
			return fn(ctx)
		}
		return will.Do(ctx, key, func(ctx context.Context, _ *redlock.Lease) error { return fn(ctx) })
	})
}
