package idempotency

import (
	"context"
	"errors"
	"fmt"
	"slices"
)

// A SweepReport counts the records processed by [Guard.Sweep], by outcome.
type SweepReport struct {
	Repaired int // operations that took effect and are now SUCCESS
	Freed    int // operations that had no effect, whose keys were freed
	Unknown  int // operations whose outcome is still unknown
	Busy     int // records that another caller handled first
}

// Sweep reconciles interrupted operations that no retry has taken over. It
// calls the [Reconciler] for up to limit records, longest overdue first.
// Depending on the verdict, a record becomes SUCCESS, is deleted, or stays
// UNKNOWN for another [Config.UnknownRetry]. Sweep never executes an operation.
// Call it periodically, such as once a minute. Multiple processes may sweep
// concurrently.
//
// Sweep stops at the first error and returns the counts so far. The error wraps
// [ErrInvalid] if limit is less than 1, no Reconciler is configured, or the
// store does not implement [Lister]. Any other error wraps
// [ErrStoreUnavailable] or the context's error. If ctx is canceled while a
// record is being reconciled, Sweep finishes that record before returning.
func (g *Guard) Sweep(ctx context.Context, limit int) (SweepReport, error) {
	var report SweepReport
	lister, ok := g.store.(Lister)
	switch {
	case !ok:
		return report, invalidf("Sweep requires a store that implements Lister, got %T", g.store)
	case limit < 1:
		return report, invalidf("Sweep limit is %d: want at least 1", limit)
	case g.config.Reconciler == nil:
		return report, invalidf("Config.Reconciler is nil: Sweep requires a Reconciler")
	}
	due, err := await(ctx, g, func(ctx context.Context) ([]Record, error) { return listDue(ctx, lister, limit) })
	if err != nil {
		return report, fmt.Errorf("%w: list: %w", ErrStoreUnavailable, err)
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
var errNotExecuted = NoEffect(errors.New("idempotency: Sweep does not execute operations"))

// sweepRecord takes over r as a retry would, but does not execute the operation.
func (g *Guard) sweepRecord(ctx context.Context, r Record, report *SweepReport) error {
	request := Request{Key: r.Key, Fingerprint: r.Fingerprint}
	_, info, err := g.Do(ctx, request, func(context.Context, *Execution) (Result, error) {
		return Result{}, errNotExecuted
	})
	if errors.Is(info.StoreErr, ErrStoreUnavailable) {
		return info.StoreErr // the verdict, if any, was not stored
	}
	switch {
	case info.Outcome == Created && info.Ran: // the record disappeared after it was listed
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
