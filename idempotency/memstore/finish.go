package memstore

import (
	"bytes"
	"context"
	"time"

	"github.com/quorumlock/quorumlock/idempotency"
)

// Complete implements [idempotency.Store]: it stores the owner's result, and marks the record SUCCESS.
func (s *Store) Complete(ctx context.Context, r idempotency.CompleteRequest) (done idempotency.Completion, err error) {
	err = s.withRecord(ctx, r.Key, func(rec *record, now time.Time) error {
		switch {
		case rec == nil:
			rec = &record{owner: r.Owner, Record: idempotency.Record{
				Key: r.Key, Fingerprint: r.Fingerprint, Attempt: r.Attempt, StartedAt: r.StartedAt,
			}}
			if r.StartedAt.IsZero() {
				rec.StartedAt = now
			}
			s.records[r.Key] = rec
			done = idempotency.Restored
		case rec.owner != r.Owner:
			return idempotency.ErrLeaseLost
		case rec.State == idempotency.StateSuccess:
			done = idempotency.AlreadyStored
			return nil
		default:
			done = idempotency.Stored
		}
		rec.markSuccess(r.Response, now, r.Retention)
		return nil
	})
	return done, err
}

func (rec *record) markSuccess(response []byte, now time.Time, retention time.Duration) {
	rec.State, rec.Response = idempotency.StateSuccess, bytes.Clone(response)
	rec.Reason, rec.LeaseUntil, rec.priorState = "", time.Time{}, 0
	rec.extendRetention(now, retention)
}

// MarkUnknown implements [idempotency.Store]: the owner marks its record UNKNOWN, for a takeover after r.Pause.
func (s *Store) MarkUnknown(ctx context.Context, r idempotency.UnknownRequest) error {
	return s.withRecord(ctx, r.Key, func(rec *record, now time.Time) error {
		if rec == nil || rec.owner != r.Owner || rec.State == idempotency.StateSuccess {
			return idempotency.ErrLeaseLost
		}
		rec.State, rec.Reason = idempotency.StateUnknown, r.Reason
		rec.setLease(now, r.Pause, r.Retention)
		return nil
	})
}

// Abandon gives up a record whose current attempt had no effect. It deletes the record, or leaves
// it UNKNOWN if an earlier attempt may have taken effect. It implements [idempotency.Store].
func (s *Store) Abandon(ctx context.Context, r idempotency.AbandonRequest) error {
	return s.withRecord(ctx, r.Key, func(rec *record, now time.Time) error {
		switch {
		case rec == nil:
			return nil
		case rec.owner != r.Owner || rec.State == idempotency.StateSuccess:
			return idempotency.ErrLeaseLost
		case rec.State == idempotency.StateUnknown: // already released by this owner
			return nil
		case rec.priorState == 0 || r.Reconciled:
			delete(s.records, r.Key)
		default:
			rec.State = idempotency.StateUnknown
			rec.LeaseUntil = now
		}
		return nil
	})
}

// Resolve implements [idempotency.Resolver]: it completes or deletes an UNKNOWN record, as an operator decided.
func (s *Store) Resolve(ctx context.Context, r idempotency.Resolution) error {
	return s.withRecord(ctx, r.Key, func(rec *record, now time.Time) error {
		if rec == nil || rec.State != idempotency.StateUnknown || rec.Attempt != r.Attempt {
			return idempotency.ErrNotUnknown
		}
		if !r.Happened {
			delete(s.records, r.Key)
			return nil
		}
		rec.owner = ""
		rec.markSuccess(r.Response, now, r.Retention)
		return nil
	})
}
