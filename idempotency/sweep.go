package idempotency

import (
	"context"
	"errors"
	"fmt"
	"slices"
)

// SweepReport counts what a sweep found.
type SweepReport struct {
	Repaired int // had happened; SUCCESS now
	Freed    int // had not happened; the key is free
	Unknown  int // nobody could tell
	Busy     int // another was quicker
}

// Sweep looks into records that were interrupted and that no retry has come for,
// up to limit of them, those that have waited longest, and asks the Reconciler about
// each. What happened becomes SUCCESS, what did not is freed, what nobody can tell stays
// UNKNOWN for another pause. It runs nothing. Many processes may sweep at once; it is
// called every minute or so, by a ticker of the caller's.
//
// It ends early with the first error, with what it has done until then: that of
// ctx, [ErrStoreUnavailable], or [ErrInvalid] if limit is less than 1, there is no
// Reconciler or the store is no [Lister]. When ctx ends it goes on with the record
// whose Reconciler is being asked, as Do does, and no further.
func (g *Guard) Sweep(ctx context.Context, limit int) (SweepReport, error) {
	var report SweepReport
	lister, ok := g.store.(Lister)
	switch {
	case !ok:
		return report, invalidf("the store cannot list: %T", g.store)
	case limit < 1:
		return report, invalidf("the limit is %d: want at least 1", limit)
	case g.config.Reconciler == nil:
		return report, invalidf("Config.Reconciler is nil: %s", noReconciler)
	}
	due, err := await(ctx, g, func(ctx context.Context) ([]Record, error) { return listDue(ctx, lister, limit) })
	if err != nil {
		return report, fmt.Errorf("list: %w: %w", ErrStoreUnavailable, err)
	}
	for _, record := range due {
		if err := g.sweepRecord(ctx, record, &report); err != nil {
			return report, err
		}
	}
	return report, nil
}

// listDue returns up to limit records that are eligible for takeover, longest
// overdue first, so that unresolvable records do not starve the others.
func listDue(ctx context.Context, lister Lister, limit int) ([]Record, error) {
	due := make([]Record, 0, min(limit, 1024))
	for record, err := range lister.List(ctx, Filter{Due: true}) {
		if err != nil {
			return due, err
		}
		at, _ := slices.BinarySearchFunc(due, record, func(a, b Record) int { return a.LeaseUntil.Compare(b.LeaseUntil) })
		if at == limit {
			continue
		}
		if len(due) == limit {
			due = due[:limit-1]
		}
		due = slices.Insert(due, at, record)
	}
	return due, nil
}

// errNotExecuted is returned by the Func that Sweep passes to Do in place of the
// operation.
var errNotExecuted = NoEffect(errors.New("sweeps run nothing"))

// sweepRecord takes over r as a retry would, but does not execute the operation.
func (g *Guard) sweepRecord(ctx context.Context, r Record, report *SweepReport) error {
	request := Request{Key: r.Key, Fingerprint: r.Fingerprint}
	_, info, err := g.Do(ctx, request, func(context.Context, *Execution) (Result, error) {
		return Result{}, errNotExecuted
	})
	if errors.Is(info.StoreErr, ErrStoreUnavailable) {
		return info.StoreErr // what the Reconciler has said is not stored
	}
	switch {
	case info.Outcome == Created && info.Ran: // it had gone, and has again
	case errors.Is(err, errNotExecuted) && info.Stored:
		report.Freed++
	case errors.Is(err, ErrUnknown) && info.Outcome == Takeover:
		report.Unknown++
	case err == nil && info.Outcome == Takeover, errors.Is(err, ErrNotReplayable) && info.Outcome == Takeover:
		report.Repaired++
	case errors.Is(err, ErrStoreUnavailable), ctx.Err() != nil:
		return err
	default:
		report.Busy++
	}
	return nil
}
