package sim

import (
	"context"
	"time"

	"github.com/quorumlock/quorumlock/redlock"
)

// A claim is what a caller asks for: an exclusive lease, a shared lease or a slot
// of a semaphore.
type claim struct {
	key    string
	shared bool
	slots  int // if positive, key names a semaphore of this size
}

// acquire calls the form of Acquire that matches cl.
func (cl claim) acquire(ctx context.Context, l *redlock.Locker) (*redlock.Lease, error) {
	switch {
	case cl.shared:
		return l.AcquireShared(ctx, cl.key)
	case cl.slots > 0:
		return l.AcquireSlot(ctx, cl.key, cl.slots)
	}
	return l.Acquire(ctx, cl.key)
}

// try calls the form of TryAcquire that matches cl.
func (cl claim) try(ctx context.Context, l *redlock.Locker) (*redlock.Lease, error) {
	switch {
	case cl.shared:
		return l.TryAcquireShared(ctx, cl.key)
	case cl.slots > 0:
		return l.TryAcquireSlot(ctx, cl.key, cl.slots)
	}
	return l.TryAcquire(ctx, cl.key)
}

// do calls the form of Do that matches cl.
func (cl claim) do(ctx context.Context, l *redlock.Locker, fn func(context.Context, *redlock.Lease) error) error {
	switch {
	case cl.shared:
		return l.DoShared(ctx, cl.key, fn)
	case cl.slots > 0:
		return l.DoSlot(ctx, cl.key, cl.slots, fn)
	}
	return l.Do(ctx, cl.key, fn)
}

// registerLease is like registerClaim for an exclusive lease on the named key.
func (c *worker) registerLease(lease *redlock.Lease, name string, began, timeout time.Duration) *hold {
	return c.registerClaim(lease, claim{key: name}, began, timeout)
}

// registerClaim reports a lease that was just acquired for cl to the judge, and
// returns its hold.
func (c *worker) registerClaim(lease *redlock.Lease, cl claim, began, timeout time.Duration) *hold {
	h := &hold{
		client: c.client, lease: lease, name: cl.key, token: lease.Token(), digest: lease.Token().Digest(), fence: lease.Fence(),
		began: began, left: lease.Remaining(), timeout: timeout, shared: cl.shared, slots: cl.slots,
	}
	if cl.slots > 0 {
		h.name, h.semaphore = lease.Key(), cl.key
	}
	if lease.Shared() != cl.shared {
		c.violates("lease on %s has Shared %t", h.name, lease.Shared())
	}
	w := c.world
	w.mu.Lock()
	defer w.mu.Unlock()
	h.from = w.now
	if !c.gone {
		w.judge.granted(h)
	}
	return h
}
