package redlock

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/redlock/internal/protocol"
)

// A leaseContext is canceled when any of its leases ends. Its Err reads the
// clock, so it is correct even if the watchdog has not run yet.
type leaseContext struct {
	context.Context
	cancel context.CancelCauseFunc
	leases []*Lease // sorted by key; not empty

	// unexpired caches a period in which no lease can expire, so that Err need
	// not check every lease on each call.
	unexpired atomic.Pointer[interval]
}

// An interval is a period in which no lease of a context can expire.
type interval struct {
	start  clock.Instant
	length time.Duration
}

func newLeaseContext(parent context.Context, leases []*Lease) *leaseContext {
	ctx, cancel := context.WithCancelCause(parent)
	return &leaseContext{Context: ctx, cancel: cancel, leases: leases}
}

// withLeases returns a child of parent that is canceled when any of the leases ends.
func withLeases(parent context.Context, leases []*Lease) *leaseContext {
	ctx := newLeaseContext(parent, leases)
	for _, l := range leases {
		l.mu.Lock()
		l.cancelOnEnd(ctx)
		l.mu.Unlock()
	}
	return ctx
}

// cancelOnEnd arranges for ctx to be canceled when l ends. l.mu must be held.
func (l *Lease) cancelOnEnd(ctx *leaseContext) {
	if l.ended != nil {
		ctx.cancel(l.ended)
		return
	}
	l.contexts = append(l.contexts, ctx)
}

func (c *leaseContext) Err() error {
	if outer, ok := c.Context.Value(leaseContextKey{}).(*leaseContext); ok {
		outer.Err() // cancels c if an enclosing lease has expired
	}
	if c.Context.Err() == nil {
		c.checkLeases()
	}
	return c.Context.Err()
}

// checkLeases cancels c if one of its leases has ended or expired.
func (c *leaseContext) checkLeases() {
	now := c.leases[0].locker.clock.Now()
	if known := c.unexpired.Load(); known != nil && now.Upper(known.start) < known.length {
		return
	}
	shortest := maxTTLLimit
	for _, l := range c.leases {
		left := l.Remaining()
		if left == 0 {
			c.cancel(l.endCause()) // the goroutine that ended l may not have canceled c yet
			return
		}
		shortest = min(shortest, left-protocol.Notice(l.locker.ttl))
	}
	if len(c.leases) > 1 {
		c.unexpired.Store(&interval{now, shortest})
	}
}

func (c *leaseContext) Value(key any) any {
	if key == (leaseContextKey{}) {
		return c
	}
	return c.Context.Value(key)
}

// find returns the context's lease on key, or nil.
func (c *leaseContext) find(key string) *Lease {
	if i, ok := slices.BinarySearchFunc(c.leases, key, func(l *Lease, key string) int { return strings.Compare(l.key, key) }); ok {
		return c.leases[i]
	}
	return nil
}
