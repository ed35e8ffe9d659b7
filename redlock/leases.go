package redlock

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/quorumlock/quorumlock/redlock/internal/lane"
)

// Leases maps keys that were acquired together to their leases. Each lease is
// renewed, as by [Lease.KeepAlive], from the moment it was acquired.
type Leases map[string]*Lease

// Release releases all leases concurrently, as [Lease.Release] does, and joins
// the errors. It takes at most Config.NodeTimeout for every 512 leases.
func (s Leases) Release(ctx context.Context) error {
	if len(s) == 0 {
		return errNoLease
	}
	return releaseAll(ctx, s.sorted())
}

// Context returns a context like that of [Lease.Context], which is canceled when
// any of the leases ends. Each call allocates a context that lives as long as the
// leases, so call it once.
func (s Leases) Context() context.Context {
	leases := s.sorted()
	if len(leases) == 0 || leases[0].isZero() {
		return (*Lease)(nil).Context()
	}
	return withLeases(leases[0].detachedContext(), leases)
}

func (s Leases) sorted() []*Lease { return sortByKey(slices.Collect(maps.Values(s))) }

func sortByKey(leases []*Lease) []*Lease {
	slices.SortFunc(leases, func(a, b *Lease) int { return strings.Compare(a.Key(), b.Key()) })
	return leases
}

func releaseAll(ctx context.Context, leases []*Lease) error {
	return releaseEach(leases, ErrReleased, func(p pendingRelease) error { return p.send(ctx) })
}

// releaseEach ends all leases with cause before it calls send for any. Otherwise
// a lease could expire or be closed while it waits for its batch.
func releaseEach(leases []*Lease, cause error, send func(pendingRelease) error) (err error) {
	if len(leases) == 1 {
		return send(leases[0].beginRelease(cause))
	}
	pending := make([]pendingRelease, len(leases))
	defer func() { // also if Trace.Lost panics
		err = forEach(pending, func(i int, p pendingRelease) error {
			if p.lease == nil {
				p = leases[i].beginRelease(cause)
			}
			return send(p)
		})
	}()
	for i, l := range leases {
		pending[i] = l.beginRelease(cause)
	}
	return nil
}

// batchSize limits the concurrent operations of one call. Additional operations
// would use up their NodeTimeout while waiting to be sent.
const batchSize = lane.MaxFlight

// forEach calls f for all items, at most batchSize at a time, and joins the
// errors. If f panics, as a hook may, forEach panics after all calls have ended.
func forEach[T any](items []T, f func(i int, item T) error) error {
	if len(items) == 1 {
		return f(0, items[0])
	}
	errs := make([]error, len(items))
	var calls errgroup.Group
	calls.SetLimit(batchSize)
	for i, item := range items {
		calls.Go(func() (err error) {
			defer func() {
				if p := recover(); p != nil {
					err = panicError{p}
				}
			}()
			errs[i] = f(i, item)
			return nil
		})
	}
	if p, ok := calls.Wait().(panicError); ok {
		panic(p.value)
	}
	return joinErrors(errs...)
}

// panicError carries a recovered panic to the goroutine that waits.
type panicError struct{ value any }

func (p panicError) Error() string { return fmt.Sprint("panic: ", p.value) }
