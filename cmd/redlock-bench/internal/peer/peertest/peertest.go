// Package peertest provides a fake peer.Locker for tests.
package peertest

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/peer"
	"github.com/quorumlock/quorumlock/fence"
	"github.com/quorumlock/quorumlock/redlock"
)

// FakeLocker is an in-process lock with injectable faults. The zero value is a correct lock.
type FakeLocker struct {
	mu     sync.Mutex      // guards held and leases
	held   map[string]bool // set of the keys that are held
	leases int64           // number of leases granted

	Broken     bool                // grant keys that are already held
	AcquireErr func(n int64) error // returns the error of the nth attempt, if any
	ReleaseErr error               // returned by every release
	Lifetime   time.Duration       // lease duration; 0 means one hour
	// OnBlocked is called when Acquire finds the key held, with the number of Acquire calls in progress. It is
	// not called until some holder has called Remaining, which shows that its own Acquire is no longer counted.
	OnBlocked func(waiting int64)
	OnRelease func(ctx context.Context, key string) // called on each release
	NextFence func(n int64) fence.Token             // returns the fencing token of the nth lease

	n, waiting      atomic.Int64 // n counts all attempts; waiting counts the Acquire calls in progress
	acquireReturned atomic.Bool  // set by a lease's Remaining; delays OnBlocked until only waiters are in Acquire
}

// A fakeLease is the peer.RenewableLease that a FakeLocker grants. Its KeepAlive does nothing.
type fakeLease struct {
	*FakeLocker
	key   string             // the lock key that the lease holds
	fence fence.Token        // fencing token from FakeLocker.NextFence, or zero
	ctx   context.Context    // done when the lease expires or is released
	stop  context.CancelFunc // cancels ctx
	ends  time.Time          // when the lease expires
}

// TryAcquire acquires key without waiting. It returns the error from
// AcquireErr, if any, or [redlock.ErrHeld] if key is held and Broken is false.
func (f *FakeLocker) TryAcquire(ctx context.Context, key string) (peer.Lease, error) {
	n := f.n.Add(1)
	if f.AcquireErr != nil {
		if err := f.AcquireErr(n); err != nil {
			return nil, err
		}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.held[key] && !f.Broken {
		return nil, redlock.ErrHeld
	}
	if f.held == nil {
		f.held = make(map[string]bool)
	}
	f.held[key] = true
	life := f.Lifetime
	if life == 0 {
		life = time.Hour
	}
	l := &fakeLease{FakeLocker: f, key: key, ends: time.Now().Add(life)}
	f.leases++
	if f.NextFence != nil {
		l.fence = f.NextFence(f.leases)
	}
	l.ctx, l.stop = context.WithDeadlineCause(context.Background(), l.ends, redlock.ErrLost)
	return l, nil
}

// Acquire retries [FakeLocker.TryAcquire] while key is held, until ctx is done.
func (f *FakeLocker) Acquire(ctx context.Context, key string) (peer.Lease, error) {
	defer f.waiting.Add(-1)
	for f.waiting.Add(1); ; {
		l, err := f.TryAcquire(ctx, key)
		if !errors.Is(err, redlock.ErrHeld) {
			return l, err
		}
		if f.OnBlocked != nil && f.acquireReturned.Load() {
			f.OnBlocked(f.waiting.Load())
		}
		select {
		case <-ctx.Done():
			return nil, fmt.Errorf("acquire %q: %w: %w", key, ctx.Err(), err)
		case <-time.After(100 * time.Microsecond):
		}
	}
}

// Close does nothing and returns nil.
func (f *FakeLocker) Close(context.Context) error { return nil }

// Context returns a context that is done when the lease expires or is released.
func (l *fakeLease) Context() context.Context { return l.ctx }

// KeepAlive does nothing: a fake lease is never renewed.
func (l *fakeLease) KeepAlive() {}

// Fence returns the token that FakeLocker.NextFence chose for the lease, or zero.
func (l *fakeLease) Fence() fence.Token { return l.fence }

// Remaining returns the time until the lease expires. It also enables FakeLocker.OnBlocked.
func (l *fakeLease) Remaining() time.Duration {
	l.acquireReturned.Store(true)
	return time.Until(l.ends)
}

func (l *fakeLease) Release(ctx context.Context) error {
	l.stop()
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.held, l.key)
	if l.OnRelease != nil {
		l.OnRelease(ctx, l.key)
	}
	return l.ReleaseErr
}

// Held returns the number of keys that are currently held.
func (f *FakeLocker) Held() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.held)
}
