package interop

import (
	"context"
	"errors"
	"time"

	"github.com/go-redsync/redsync/v4"

	"github.com/quorumlock/quorumlock/redlock"
)

func restock(context.Context) error { return nil }

// Locker.Do replaces redsync's separate lock and unlock calls, and also renews
// the lease.
func Example_redsync() {
	ctx := context.Background()

	before := func(locks *redsync.Redsync) error {
		m := locks.NewMutex("stock:42", redsync.WithExpiry(10*time.Second))
		if err := m.LockContext(ctx); err != nil {
			return err
		}
		defer m.UnlockContext(ctx)
		return restock(ctx) // must finish within 10 s
	}
	after := func(locks *redlock.Locker) error {
		return locks.Do(ctx, "stock:42", func(ctx context.Context, _ *redlock.Lease) error {
			return restock(ctx) // no time limit
		})
	}
	_, _ = before, after
}

// TryAcquire replaces redsync's TryLockContext, and ErrHeld replaces ErrTaken.
func Example_redsyncTry() {
	ctx := context.Background()

	before := func(locks *redsync.Redsync) (taken bool, _ error) {
		err := locks.NewMutex("stock:42").TryLockContext(ctx)
		var held *redsync.ErrTaken
		return errors.As(err, &held), err
	}
	after := func(locks *redlock.Locker) (taken bool, _ error) {
		_, err := locks.TryAcquire(ctx, "stock:42")
		return errors.Is(err, redlock.ErrHeld), err
	}
	_, _ = before, after
}
