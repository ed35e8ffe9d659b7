package idempotency

import (
	"context"
	"errors"
	"fmt"

	"github.com/quorumlock/quorumlock/internal/storecall"
)

// A SweepReport counts the records processed by [Guard.Sweep], by outcome. For
// the number of unknown records in the whole store, see [Trace.Swept].
type SweepReport struct {
	Repaired int // operations that took effect and are now SUCCESS
	Freed    int // operations that had no effect, whose keys were freed
	Unknown  int // operations whose outcome is still unknown
	Busy     int // records that another caller handled first

	id *byte // if Trace.Swept has received a nonzero Unknown, makes the report differ from other sweeps'
}

// Sweep reconciles interrupted operations that no retry has taken over. It calls the [Reconciler]
// for up to limit records, longest overdue first. Depending on the verdict, a record becomes
// SUCCESS, is deleted, or stays UNKNOWN for another [Config.UnknownRetry]. Sweep never executes an
// operation. Call it periodically, such as once a minute. Multiple processes may sweep
// concurrently.
//
// Sweep stops at the first error and returns the counts so far. The error wraps
// [ErrInvalid] if limit is less than 1, no Reconciler is configured, or the
// store does not implement [Lister]. Any other error wraps
// [ErrStoreUnavailable] or the context's error. If ctx is canceled while a
// record is being reconciled, Sweep finishes that record before returning.
func (g *Guard) Sweep(ctx context.Context, limit int) (SweepReport, error) {
	var report SweepReport
	lister, err := g.driver.Lister()
	switch {
	case err != nil:
		return report, err
	case limit < 1:
		return report, invalidf("Sweep limit is %d: want at least 1", limit)
	case g.config.Reconciler == nil:
		return report, invalidf("Config.Reconciler is nil: Sweep requires a Reconciler")
	}
	// Count first, so that a slow Reconciler cannot use up ctx before the count.
	unknown, hook := keySet{}, g.config.Trace.Swept
	if hook != nil {
		previous := g.unknown.latest()
		unknown, err = storecall.Await(ctx, &g.calls, func(ctx context.Context) (keySet, error) { return listUnknown(ctx, g.records, lister, previous) })
		if err != nil {
			return report, listError(ctx, err)
		}
	}
	due, err := storecall.Await(ctx, &g.calls, func(ctx context.Context) ([]Record, error) { return listDue(ctx, lister, limit) })
	if err != nil {
		return report, listError(ctx, err)
	}
	for _, record := range due {
		if err = g.sweepRecord(ctx, record, &report, unknown); err != nil {
			break
		}
	}
	if hook != nil {
		if report.Unknown > 0 {
			report.id = new(byte)
		}
		g.unknown.publish(ctx, unknown, report, hook)
	}
	return report, err
}

// listError attributes a failed listing to ctx if it is done, and otherwise to the store.
func listError(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return fmt.Errorf("idempotency: list: %w: %w", storecall.ContextError(ctx), err)
	}
	return fmt.Errorf("%w: list: %w", ErrStoreUnavailable, err)
}

// listDue returns up to limit records that are eligible for takeover, longest
// overdue first, so that unresolvable records do not starve the others.
func listDue(ctx context.Context, lister Lister, limit int) ([]Record, error) {
	due := oldestRecords{limit: limit}
	for record, err := range lister.List(ctx, Filter{Due: true}) {
		if err != nil {
			return nil, err
		}
		if !record.isWindowed() {
			due.add(record)
		}
	}
	return due.sorted(), nil
}

// errNotExecuted is returned by the Func that Sweep passes to Do in place of the operation.
var errNotExecuted = NoEffect(errors.New("idempotency: Sweep does not execute operations"))

// sweepRecord takes over r as a retry would, but does not execute the operation.
// It updates report and unknown with the outcome.
func (g *Guard) sweepRecord(ctx context.Context, r Record, report *SweepReport, unknown keySet) error {
	request := Request{Key: r.Key, Fingerprint: r.Fingerprint}
	_, info, err := g.Do(ctx, request, func(context.Context, *Execution) (Result, error) {
		return Result{}, errNotExecuted
	})
	if errors.Is(info.StoreErr, ErrStoreUnavailable) {
		return info.StoreErr // the verdict, if any, was not stored
	}
	switch {
	case info.Outcome == Created && info.Ran: // the record disappeared after it was listed
		delete(unknown, r.Key)
	case ctx.Err() != nil && errors.Is(err, ctx.Err()):
		return err
	case info.Outcome == Replay:
		report.Busy++
		delete(unknown, r.Key)
	case info.Outcome != Takeover || !info.Stored:
		report.Busy++
	case errors.Is(err, ErrUnknown):
		report.Unknown++
		unknown[r.Key] = struct{}{}
	case errors.Is(err, errNotExecuted):
		report.Freed++
		delete(unknown, r.Key)
	default:
		report.Repaired++
		delete(unknown, r.Key)
	}
	return nil
}
