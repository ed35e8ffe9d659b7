package httpguard

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/quorumlock/quorumlock/internal/lockaccess"
	"github.com/quorumlock/quorumlock/redlock"
)

// A Locker provides the locks used by [SubmitOnce]. [Quorum] adapts a
// [redlock.Locker] to this interface.
//
// An implementation must share its locks among all instances of the service, or
// duplicates sent to different instances go undetected. Its methods must be
// safe for concurrent use and return promptly when ctx is done.
type Locker interface {
	// WithTTL returns a Locker for the same locks whose leases last for ttl. It
	// returns an error if ttl is not supported.
	WithTTL(ttl time.Duration) (Locker, error)

	// TryAcquire attempts to lock key without waiting for the current holder. The error must match
	// [redlock.ErrHeld] if and only if the key is already held, because that error marks the
	// request as a duplicate. The context expires after the TTL and is not canceled when the HTTP
	// client disconnects.
	TryAcquire(ctx context.Context, key string) (Lease, error)

	// Remaining returns the time until the lease on key expires, or zero if key is not held or the
	// time is unknown. It is used for the Retry-After header.
	Remaining(ctx context.Context, key string) time.Duration
}

// A Lease is a lock acquired by [Locker.TryAcquire]. [*redlock.Lease] implements it.
type Lease interface {
	// KeepAlive renews the lease in the background, until it is released or lost. It may be called
	// during or after Release, and must then have no effect.
	KeepAlive()

	// Release unlocks the key if the lease still holds it, even if ctx is done.
	Release(ctx context.Context) error
}

// Quorum returns a [Locker] for [SubmitOnce] that is backed by locker. Its leases
// have no fencing tokens, even with [redlock.Config.Fenced], so a finished request
// leaves nothing on the nodes.
//
// If there is no quorum, TryAcquire returns an error after about 500 ms, or after
// [redlock.Config.NodeTimeout] if that is set to more. A new locker first waits for its
// connections. Until a quorum is available again, later calls make a single attempt, and do not
// wait for nodes that hang. The caller must close locker after shutting down the HTTP server.
//
// [redlock.Locker.WithMaxWait] does not apply. The guard never waits for a holder, and a
// short limit would make it take a busy moment for an outage.
func Quorum(locker *redlock.Locker) Locker {
	return quorumLocker{lockaccess.To(locker.WithoutFencing()).WithoutMaxWait(), new(atomic.Bool)}
}

// A quorumLocker adapts a redlock.Locker for SubmitOnce, and remembers outages so as to fail fast.
type quorumLocker struct {
	locker   *redlock.Locker // takes the locks, without fencing tokens or a MaxWait
	inOutage *atomic.Bool    // set after outageThreshold without a quorum, to stop retries; cleared on recovery
}

const (
	// outageThreshold is how long TryAcquire retries without a quorum before it
	// considers the lock unavailable.
	outageThreshold = 500 * time.Millisecond
	// minAttempt is the shortest timeout of a retry, even if quorumTimeout has nearly passed.
	minAttempt = outageThreshold / 5
	// hungAttempt is the timeout of an attempt while isHung is true. Such an attempt still detects
	// a lease that this process holds, and reports the failure to the Locker's trace.
	hungAttempt = time.Millisecond
)

// WithTTL returns a Locker whose leases last for ttl. It shares q's locks and outage state.
func (q quorumLocker) WithTTL(ttl time.Duration) (Locker, error) {
	locker, err := q.locker.WithTTL(ttl)
	if err != nil {
		return nil, err
	}
	// Disable Config.Notice: no handler sees the lease's context, so it would only report false losses.
	return quorumLocker{lockaccess.To(locker).WithoutNotice(), q.inOutage}, nil
}

// quorumTimeout returns how long a request waits for a quorum: outageThreshold, or an explicit NodeTimeout if
// that is longer. It ignores the default NodeTimeout, which grows with the TTL and is longer for one node.
func (q quorumLocker) quorumTimeout() time.Duration {
	return max(outageThreshold, lockaccess.To(q.locker).NodeTimeout())
}

// isHung reports whether a known outage continues with nodes that do not reply. If so, requests do
// not wait for the nodes.
func (q quorumLocker) isHung() bool {
	// Use 9/10, because the command that timed out was sent a little after its quorumTimeout began.
	return q.inOutage.Load() && lockaccess.To(q.locker).IsHung(q.quorumTimeout()*9/10)
}

// TryAcquire retries for a short time if there is no quorum. One failed attempt
// does not prove an outage: it may have timed out because this process is busy.
func (q quorumLocker) TryAcquire(ctx context.Context, key string) (Lease, error) {
	backoff := redlock.FullJitter(4*time.Millisecond, minAttempt)
	begun := time.Now()
	for n := 0; ; n++ {
		limit := max(q.quorumTimeout()-time.Since(begun), minAttempt)
		if q.isHung() {
			limit = hungAttempt
		}
		lease, err := lockaccess.To(q.locker).TryAcquire(ctx, key, limit)
		unavailable := errors.Is(err, redlock.ErrNoQuorum) || errors.Is(err, redlock.ErrTooSlow)
		pastThreshold := time.Since(begun) >= outageThreshold
		switch {
		case err == nil:
			q.inOutage.Store(false)
			return lease.(*redlock.Lease), nil
		case unavailable:
			if pastThreshold || q.inOutage.Load() {
				q.inOutage.Store(true)
				return nil, err
			}
		case errors.Is(err, redlock.ErrHeld):
			if failure, ok := errors.AsType[*redlock.AttemptError](err); ok && !failure.Local { // nodes have replied
				q.inOutage.Store(false)
			}
			return nil, err
		default:
			return nil, err
		}
		select {
		case <-time.After(backoff(n)):
		case <-ctx.Done(): // the next attempt returns the context's error
		}
	}
}

// Remaining asks the nodes how long key stays locked. It returns zero on error or if they hang.
func (q quorumLocker) Remaining(ctx context.Context, key string) time.Duration {
	if q.isHung() {
		return 0
	}
	ctx, cancel := context.WithTimeout(ctx, q.quorumTimeout())
	defer cancel()
	seen, err := q.locker.Inspect(ctx, key)
	if err != nil {
		return 0
	}
	return seen.Remaining
}
