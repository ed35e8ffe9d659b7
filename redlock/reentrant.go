package redlock

import (
	"context"
	"fmt"
	"slices"
	"strings"
)

// errReentrant is the form of ErrHeld for a caller that already holds the lock
// and would deadlock by waiting.
var errReentrant error = reentrantError{}

type reentrantError struct{}

func (reentrantError) Error() string {
	return "redlock: already held by the caller (locks are not re-entrant)"
}
func (reentrantError) Unwrap() error { return ErrHeld }

// leaseContextKey is the context key for the innermost *leaseContext.
type leaseContextKey struct{}

// isReentrant reports whether ctx is bound to a held lease on key. Waiting for
// key with such a context cannot succeed, because the context is canceled
// before the key becomes free.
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

// mayOutlive reports whether ctx may remain active after its ancestor, lease,
// is canceled, as with context.WithoutCancel or a custom context type. A call
// with such a context may legitimately wait for the same lock.
//
// If the Done channels differ, the only evidence is ctx's String method, which
// formats user values and so may panic.
func mayOutlive(ctx, lease context.Context) (may bool) {
	defer func() {
		if recover() != nil {
			may = true // if in doubt, let the caller wait until ctx is done
		}
	}()
	if ctx.Done() == lease.Done() {
		return false
	}
	name, ok := ctx.(fmt.Stringer)
	return ctx.Done() == nil || !ok || !strings.Contains(name.String(), "*redlock.leaseContext") || strings.Contains(name.String(), ".WithoutCancel")
}
