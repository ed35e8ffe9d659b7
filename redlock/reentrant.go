package redlock

import (
	"context"
	"fmt"
	"slices"
	"strings"
)

// errReentrant is ErrHeld where it is the caller itself that holds the lock: it would
// wait for itself.
var errReentrant error = reentrantError{}

type reentrantError struct{}

func (reentrantError) Error() string {
	return "the caller holds it already, and a lock is not re-entrant"
}
func (reentrantError) Unwrap() error { return ErrHeld }

// leaseContextKey is the key under which the context of a lease has itself.
type leaseContextKey struct{}

// isReentrant reports whether ctx ends with a lease on key that is held: whoever
// acquires key with it waits for what cannot come before ctx is done.
func (l *Locker) isReentrant(ctx context.Context, key string) bool {
	type link struct{ ctx, lease context.Context }
	var within []link // from ctx outwards
	for {
		outer, ok := ctx.Value(leaseContextKey{}).(*leaseContext)
		if !ok {
			return false
		}
		within = append(within, link{ctx, outer})
		if held := outer.find(key); held != nil && held.locker.core == l.core && held.heldAt(l.clock.Now()) {
			return !slices.ContainsFunc(within, func(l link) bool { return mayOutlive(l.ctx, l.lease) })
		}
		ctx = outer.Context
	}
}

// mayOutlive reports whether ctx may go on after the lease whose context it was made from, as
// by context.WithoutCancel or a type of the user's: a job that begins when the work is done
// may wait for the same lock. Where both do not end as one, only the name of a context
// tells, and that may be made of users' values.
func mayOutlive(ctx, lease context.Context) (may bool) {
	defer func() {
		if recover() != nil {
			may = true // who is not refused waits, and ctx ends that
		}
	}()
	if ctx.Done() == lease.Done() {
		return false
	}
	name, ok := ctx.(fmt.Stringer)
	return ctx.Done() == nil || !ok || !strings.Contains(name.String(), "*redlock.leaseContext") || strings.Contains(name.String(), ".WithoutCancel")
}
