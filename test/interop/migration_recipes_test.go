package interop

// This file is the code in docs/redsync.md.

import (
	"context"
	"errors"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/redlock"
)

// Locks is shared by the whole process. Close its Locker at exit.
type Locks struct{ Locker *redlock.Locker }

func NewLocks(client redis.UniversalClient) (Locks, error) {
	locker, err := redlock.Open(client, redlock.Config{BestEffort: true, MaxTTL: time.Hour}) // your longest TTL
	return Locks{locker}, err
}

// Lock holds key for at most ttl. It retries until wait has passed. If key is taken, the error wraps redlock.ErrHeld.
func (l Locks) Lock(ctx context.Context, key string, ttl, wait time.Duration) (unlock func() error, err error) {
	locker, err := l.Locker.WithTTL(ttl)
	if err != nil {
		return nil, err
	}
	lease, err := acquireWithin(ctx, locker, key, wait)
	if err != nil {
		return nil, err
	}
	return func() error { return lease.Release(ctx) }, nil // works even if ctx is done
}

func acquireWithin(ctx context.Context, locker *redlock.Locker, key string, wait time.Duration) (*redlock.Lease, error) {
	if wait >= time.Second {
		return locker.WithMaxWait(wait).Acquire(ctx, key)
	}
	start := time.Now()
	lease, err := locker.TryAcquire(ctx, key)
	took := time.Since(start)
	held := errors.Is(err, redlock.ErrHeld) && 2*took < wait // an interrupted retry would report ErrNoQuorum
	failed := errors.Is(err, redlock.ErrNoQuorum) || errors.Is(err, redlock.ErrTooSlow)
	if (held || failed) && took < wait {
		return locker.WithMaxWait(wait-took).Acquire(ctx, key)
	}
	return lease, err
}

func doWithBoth(ctx context.Context, lockOld func(context.Context) (unlock func(), err error), oldTTL time.Duration,
	locker *redlock.Locker, key string, work func(context.Context, *redlock.Lease) error) error {
	ctx, cancel := context.WithTimeout(ctx, oldTTL*9/10) // ends before the old lock expires
	defer cancel()
	unlock, err := lockOld(ctx)
	if err != nil {
		return err
	}
	defer unlock() // must not use ctx, which may be done
	return locker.Do(ctx, key, work)
}
