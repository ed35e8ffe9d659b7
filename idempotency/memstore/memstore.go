// Package memstore stores idempotency records in memory. It is intended for
// tests and for single-process services that can tolerate losing all records on
// exit. A Store has no size limit, so its memory grows with the number of keys
// that are used within their retention period.
package memstore

import (
	"bytes"
	"context"
	"iter"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/idempotency"
)

// A Store is an in-memory implementation of [idempotency.Store],
// [idempotency.Lister] and [idempotency.Resolver]. It is safe for concurrent
// use. Expired records are evicted incrementally during claims, up to 1,000
// in each, and their memory is freed.
type Store struct {
	clock clock.Clock
	begun clock.Instant // when the Store was created

	mu      sync.Mutex // guards records and peak
	records map[idempotency.Key]*record
	peak    int // the largest size of the current map that a claim has seen
}

// record adds the store's private fields to an idempotency.Record.
type record struct {
	idempotency.Record
	owner      idempotency.Token // token of the claim that owns the record
	priorState idempotency.State // state before the takeover; zero if the owner created the record
}

// New returns an empty Store that reads the time from c. If c is nil, [clock.System] is used.
func New(c clock.Clock) *Store {
	if c == nil {
		c = clock.System{}
	}
	return &Store{clock: c, begun: c.Now(), records: map[idempotency.Key]*record{}}
}

// now returns the store's creation time plus the monotonic time elapsed since,
// so that wall clock steps cannot expire a lease.
func (s *Store) now() time.Time {
	return s.begun.Wall().Add(s.clock.Now().Lower(s.begun))
}

// lookup returns the record for k, or nil if it is missing or expired. It deletes an expired one. It requires s.mu.
func (s *Store) lookup(k idempotency.Key, now time.Time) *record {
	r := s.records[k]
	if r != nil && !now.Before(r.ExpiresAt) {
		delete(s.records, k)
		return nil
	}
	return r
}

const (
	// evictionSampleSize is the number of unexpired records at which a claim stops looking for
	// expired ones. A claim adds at most one record, so eviction outpaces growth.
	evictionSampleSize = 4

	// maxEvictions limits the records that one claim evicts, so that no caller pays for a whole burst.
	maxEvictions = 1000
)

// evictExpired checks arbitrary records, and deletes the expired ones. The more of them
// have expired, the more it checks. It requires s.mu.
func (s *Store) evictExpired(now time.Time) {
	s.peak = max(s.peak, len(s.records))
	var live, evicted int
	for k := range s.records {
		if s.lookup(k, now) == nil {
			evicted++
		} else {
			live++
		}
		if live == evictionSampleSize || evicted == maxEvictions {
			break
		}
	}
	// A map never shrinks, and iterating over it scans its empty slots too. maps.Clone would copy them.
	if len(s.records) < s.peak/4 {
		s.records = maps.Collect(maps.All(s.records))
		s.peak = len(s.records)
	}
}

// Claim implements [idempotency.Store]: it makes the caller the record's owner, or reports why it cannot.
func (s *Store) Claim(ctx context.Context, r idempotency.ClaimRequest) (idempotency.Claim, error) {
	if err := r.Validate(); err != nil {
		return idempotency.Claim{}, err
	}
	if err := ctx.Err(); err != nil {
		return idempotency.Claim{}, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	now := s.now()
	s.evictExpired(now)
	rec := s.lookup(r.Key, now)
	if rec == nil {
		rec = &record{Record: idempotency.Record{Key: r.Key, Fingerprint: r.Fingerprint, StartedAt: now}}
		s.records[r.Key] = rec
		rec.assignOwner(r, now)
		return rec.toClaim(idempotency.Created, now), nil
	}
	live := now.Before(rec.LeaseUntil)
	switch {
	case rec.Fingerprint != r.Fingerprint && !slices.Contains(r.Alternates, rec.Fingerprint):
		return idempotency.Claim{Outcome: idempotency.Mismatch}, nil
	case rec.State == idempotency.StateSuccess:
		return rec.toClaim(idempotency.Replay, now), nil
	case rec.State == idempotency.StateInProgress && rec.owner == r.Owner:
		rec.setLease(now, r.Lease, r.Retention)
	case live && rec.State == idempotency.StateInProgress:
		return rec.toClaim(idempotency.InProgress, now), nil
	case live:
		return rec.toClaim(idempotency.Undecided, now), nil
	default:
		rec.priorState = rec.State
		rec.assignOwner(r, now)
	}
	if rec.priorState == 0 {
		return rec.toClaim(idempotency.Created, now), nil
	}
	c := rec.toClaim(idempotency.Takeover, now)
	c.Record.State = rec.priorState
	return c, nil
}

// assignOwner starts a new attempt owned by r.Owner.
func (rec *record) assignOwner(r idempotency.ClaimRequest, now time.Time) {
	rec.owner, rec.Holder = r.Owner, r.Holder
	rec.State = idempotency.StateInProgress
	rec.Attempt++
	rec.setLease(now, r.Lease, r.Retention)
}

// setLease makes the lease end at now plus lease, and keeps the record for at least retention.
func (rec *record) setLease(now time.Time, lease, retention time.Duration) {
	rec.LeaseUntil = now.Add(lease)
	rec.extendRetention(now, retention)
}

// extendRetention ensures that the record expires no earlier than retention after now.
func (rec *record) extendRetention(now time.Time, retention time.Duration) {
	if until := now.Add(retention); until.After(rec.ExpiresAt) {
		rec.ExpiresAt = until
	}
}

func (rec *record) toClaim(o idempotency.Outcome, now time.Time) idempotency.Claim {
	return idempotency.Claim{
		Outcome: o, Record: rec.copy(), Age: now.Sub(rec.StartedAt), Left: max(0, rec.LeaseUntil.Sub(now)),
	}
}

func (rec *record) copy() idempotency.Record {
	r := rec.Record
	r.Response = bytes.Clone(r.Response)
	return r
}

// withRecord calls f with the record for k, or nil, while holding s.mu.
func (s *Store) withRecord(ctx context.Context, k idempotency.Key, f func(rec *record, now time.Time) error) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	now := s.now()
	return f(s.lookup(k, now), now)
}

// Renew implements [idempotency.Store]: it extends the owner's lease on an IN_PROGRESS record.
func (s *Store) Renew(ctx context.Context, r idempotency.RenewRequest) error {
	return s.withRecord(ctx, r.Key, func(rec *record, now time.Time) error {
		if rec == nil || rec.owner != r.Owner || rec.State != idempotency.StateInProgress {
			return idempotency.ErrLeaseLost
		}
		rec.setLease(now, r.Lease, r.Retention)
		return nil
	})
}

// Get implements [idempotency.Store].
func (s *Store) Get(ctx context.Context, k idempotency.Key) (found idempotency.Record, err error) {
	err = s.withRecord(ctx, k, func(rec *record, _ time.Time) error {
		if rec == nil {
			return idempotency.ErrNotFound
		}
		found = rec.copy()
		return nil
	})
	return found, err
}

// List implements [idempotency.Lister]. It yields a snapshot taken when iteration starts.
func (s *Store) List(ctx context.Context, f idempotency.Filter) iter.Seq2[idempotency.Record, error] {
	return func(yield func(idempotency.Record, error) bool) {
		for _, r := range s.listMatching(f) {
			if err := ctx.Err(); err != nil {
				yield(idempotency.Record{}, err)
				return
			}
			if !yield(r, nil) {
				return
			}
		}
	}
}

func (s *Store) listMatching(f idempotency.Filter) []idempotency.Record {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := s.now()
	var found []idempotency.Record
	for k := range s.records {
		rec := s.lookup(k, now)
		if rec == nil {
			continue
		}
		if f.State != 0 && rec.State != f.State {
			continue
		}
		if f.Due && (rec.State == idempotency.StateSuccess || now.Before(rec.LeaseUntil)) {
			continue
		}
		found = append(found, rec.copy())
	}
	return found
}
