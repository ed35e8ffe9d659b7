package idempotency

import (
	"context"
	"errors"
	"sync"
)

// A keySet holds the keys of records whose outcome is unknown. Unlike a count, it ignores repeated listings.
type keySet map[Key]struct{}

// listUnknown returns the keys of all records whose outcome is unknown. It lists each unfinished
// state separately, to avoid reading every stored response. The listings can miss a record that
// changes state, so it also rechecks in s each unlisted key of previous, the last sweep's result.
func listUnknown(ctx context.Context, s recordGetter, lister Lister, previous keySet) (keySet, error) {
	keys := keySet{}
	for _, state := range []State{StateUnknown, StateInProgress} {
		for r, err := range lister.List(ctx, Filter{State: state}) {
			if err != nil {
				return nil, err
			}
			// An UNKNOWN record that was taken over keeps its Reason.
			unknown := r.State == StateUnknown || r.Reason != ""
			if unknown && !r.isWindowed() {
				keys[r.Key] = struct{}{}
			}
		}
	}
	// Both listings miss a record that became UNKNOWN again between them.
	for k := range previous {
		if _, listed := keys[k]; listed {
			continue
		}
		r, err := s.Get(ctx, k)
		if errors.Is(err, ErrNotFound) {
			continue
		}
		if err != nil {
			return nil, err
		}
		takenOver := r.State == StateInProgress && r.Attempt > 1
		if r.State == StateUnknown || takenOver {
			keys[k] = struct{}{}
		}
	}
	return keys, nil
}

// An unknownTracker remembers the unknown records of a Guard's latest sweep.
type unknownTracker struct {
	mu   sync.Mutex // guards keys and orders the calls to the Swept hook
	keys keySet     // records whose outcome was unknown at the latest sweep; replaced, never modified
}

// latest returns the keys of the records whose outcome was unknown at the latest sweep.
func (u *unknownTracker) latest() keySet {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.keys
}

// publish saves keys as the latest sweep's unknown records, and passes their counts to hook.
func (u *unknownTracker) publish(ctx context.Context, keys keySet, report SweepReport, hook func(SweepEvent)) {
	u.mu.Lock()
	defer u.mu.Unlock()
	counts := map[string]int{}
	for k := range u.keys {
		counts[k.Operation] = 0
	}
	for k := range keys {
		counts[k.Operation]++
	}
	u.keys = keys
	hook(SweepEvent{Report: report, Unknown: counts, Context: ctx})
}
