package httpguard

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/quorumlock/quorumlock/redlock"
)

// Locker is the lock that SubmitOnce stands on. [Quorum] makes one of a
// [redlock.Locker]; whatever else is put here is shared by all instances of the
// service, as a guard in one process does not see what comes to another. Its methods
// are called concurrently, and return soon after their ctx has ended.
type Locker interface {
	// WithTTL is the same lock with leases of this ttl, or why it cannot be.
	WithTTL(ttl time.Duration) (Locker, error)

	// TryAcquire tries to hold key, and does not wait for another's lease to end. Its ctx
	// ends after the TTL, and not with a client. The error is redlock.ErrHeld, by errors.Is, if another holds it, and
	// only then: it is what refuses a request.
	TryAcquire(ctx context.Context, key string) (Lease, error)

	// Remaining is how long the lease that holds key has left, 0 if none does or
	// nobody knows. It is for telling people when to come back.
	Remaining(ctx context.Context, key string) time.Duration
}

// Lease is what TryAcquire has won, and [redlock.Lease] is one.
type Lease interface {
	// KeepAlive renews the lease until it is released or lost.
	KeepAlive()

	// Release gives the key back, if the lease still has it. It does so although
	// ctx is done.
	Release(ctx context.Context) error
}

// Quorum is the quorum lock, for SubmitOnce. It counts as out of reach once it has had no
// quorum for half a second; until it has one again, nobody waits that long. The locker
// stays the caller's, who closes it once the server has been shut down.
func Quorum(locker *redlock.Locker) Locker { return quorumLocker{locker, new(atomic.Bool)} }

type quorumLocker struct {
	locker *redlock.Locker
	away   *atomic.Bool // set after outageThreshold without a quorum, until there is one
}

// outageThreshold is how long TryAcquire retries without a quorum before it
// considers the lock unavailable.
const outageThreshold = 500 * time.Millisecond

func (q quorumLocker) WithTTL(ttl time.Duration) (Locker, error) {
	locker, err := q.locker.WithTTL(ttl)
	if err != nil {
		return nil, err
	}
	return quorumLocker{locker, q.away}, nil
}

// TryAcquire retries for a short time if there is no quorum, because a single
// attempt may time out only because this process is busy.
func (q quorumLocker) TryAcquire(ctx context.Context, key string) (Lease, error) {
	pause := redlock.FullJitter(4*time.Millisecond, outageThreshold/4)
	begun := time.Now()
	for n := 0; ; n++ {
		lease, err := q.locker.TryAcquire(ctx, key)
		silent := errors.Is(err, redlock.ErrNoQuorum) || errors.Is(err, redlock.ErrTooSlow)
		late := time.Since(begun) > outageThreshold
		switch {
		case err == nil:
			q.away.Store(false)
			return lease, nil
		case silent && (late || q.away.Load()):
			q.away.Store(true)
			return nil, err
		case silent:
		case errors.Is(err, redlock.ErrHeld):
			q.away.Store(false)
			return nil, err
		default:
			return nil, err
		}
		select {
		case <-time.After(pause(n)):
		case <-ctx.Done(): // which the next try says
		}
	}
}

func (q quorumLocker) Remaining(ctx context.Context, key string) time.Duration {
	seen, err := q.locker.Inspect(ctx, key)
	if err != nil {
		return 0
	}
	return seen.Remaining
}
