package idempotency_test

import (
	"context"
	"errors"
	"iter"
	"maps"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/idempotency/memstore"
	"github.com/quorumlock/quorumlock/internal/harness/bubble"
)

// claimKey makes "other" the owner of the record for the given key value.
func claimKey(t *testing.T, s idempotency.Store, value string) idempotency.Key {
	t.Helper()
	k := idempotency.Key{Operation: "orders", Principal: "u", Value: value}
	c, err := s.Claim(t.Context(), idempotency.ClaimRequest{Key: k, Fingerprint: "v1:x", Owner: "other", Lease: time.Hour, Retention: 24 * time.Hour})
	if err != nil || c.Outcome != idempotency.Created && c.Outcome != idempotency.Takeover {
		t.Errorf("claiming %s: %v, %v", value, c.Outcome, err)
	}
	return k
}

// addUnknown leaves an UNKNOWN record that is due after pause.
func addUnknown(t *testing.T, s idempotency.Store, value string, pause time.Duration) {
	t.Helper()
	r := idempotency.UnknownRequest{Key: claimKey(t, s, value), Owner: "other", Reason: "timeout", Pause: pause, Retention: 24 * time.Hour}
	if err := s.MarkUnknown(t.Context(), r); err != nil {
		t.Error(err)
	}
}

// A repeatingStore lists every record twice, as a Lister may. It calls before at
// the start of each listing.
type repeatingStore struct {
	*memstore.Store
	before func(idempotency.Filter) error
}

func (s *repeatingStore) List(ctx context.Context, f idempotency.Filter) iter.Seq2[idempotency.Record, error] {
	return func(yield func(idempotency.Record, error) bool) {
		if s.before != nil {
			if err := s.before(f); err != nil {
				yield(idempotency.Record{}, err)
				return
			}
		}
		for r, err := range s.Store.List(ctx, f) {
			for range 2 {
				if !yield(r, err) {
					return
				}
			}
		}
	}
}

// countingSweep returns a function that sweeps s and returns the counts passed to
// the Swept hook, or nil if the hook was not called.
func countingSweep(t *testing.T, s idempotency.Store, r idempotency.Reconciler) func(context.Context) (map[string]int, error) {
	var counts map[string]int
	trace := &idempotency.Trace{Swept: func(e idempotency.SweepEvent) { counts = e.Unknown }}
	g := guard(t, s, idempotency.Config{Reconciler: r, Trace: idempotency.Join(&idempotency.Trace{}, trace)})
	return func(ctx context.Context) (map[string]int, error) {
		counts = nil
		_, err := g.Sweep(ctx, 100)
		return counts, err
	}
}

func TestSweptCountsRecordsThatRemainUnknown(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := &repeatingStore{Store: memory()}
		claimKey(t, s, "crashed")
		time.Sleep(time.Hour)
		claimKey(t, s, "running")
		addUnknown(t, s, "paused", time.Hour)
		addUnknown(t, s, "repaired", 0)
		addUnknown(t, s, "freed", 0)
		addUnknown(t, s, "taken over", 0)
		claimKey(t, s, "taken over")
		verdicts := map[string]idempotency.Verdict{"repaired": idempotency.Happened(idempotency.Result{}), "freed": idempotency.DidNotHappen()}
		sweep := countingSweep(t, s, func(_ context.Context, r idempotency.Record) (idempotency.Verdict, error) {
			return verdicts[r.Key.Value], nil
		})
		// The 3 are "crashed", "paused" and "taken over". Then all records expire.
		for _, want := range []map[string]int{{"orders": 3}, {"orders": 0}, {}} {
			if got, err := sweep(t.Context()); err != nil || got == nil || !maps.Equal(got, want) {
				t.Errorf("got %v, %v, want %v", got, err, want)
			}
			time.Sleep(25 * time.Hour)
		}
	})
}

func TestSweptCountsRecordThatChangesStateBetweenListings(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := &repeatingStore{Store: memory()}
		addUnknown(t, s, "a", time.Minute)
		sweep := countingSweep(t, s, (&table{}).truthful)
		sweep(t.Context())
		time.Sleep(time.Minute)
		claimKey(t, s, "a")
		changed := false
		s.before = func(f idempotency.Filter) error {
			if f.State == idempotency.StateInProgress {
				addUnknown(t, s, "a", time.Minute)
				changed = true
			}
			return nil
		}
		if got, err := sweep(t.Context()); err != nil || got["orders"] != 1 || !changed {
			t.Errorf("got %v, %v, want 1 record; state changed: %v", got, err, changed)
		}
	})
}

func TestSweptIsCalledWhenReconcilerUsesUpDeadline(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := memory()
		addUnknown(t, s, "a", 0)
		addUnknown(t, s, "b", 0)
		sweep := countingSweep(t, s, func(ctx context.Context, _ idempotency.Record) (idempotency.Verdict, error) {
			<-ctx.Done()
			return idempotency.Verdict{}, ctx.Err()
		})
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if got, err := sweep(ctx); !errors.Is(err, context.DeadlineExceeded) || got["orders"] != 2 {
			t.Errorf("got %v, %v, want 2 records and the context's error", got, err)
		}
	})
}

func TestSweptIsNotCalledWithPartialCount(t *testing.T) {
	s := &repeatingStore{memory(), func(f idempotency.Filter) error {
		if f.State == idempotency.StateInProgress {
			return errCut
		}
		return nil
	}}
	addUnknown(t, s, "a", time.Hour)
	if got, err := countingSweep(t, s, (&table{}).truthful)(t.Context()); !errors.Is(err, idempotency.ErrStoreUnavailable) || got != nil {
		t.Errorf("got %v, %v, want no event and ErrStoreUnavailable", got, err)
	}
}

// Listing can scan the whole store, so it is done only as needed.
func TestSweepListsOnlyWhatItNeeds(t *testing.T) {
	for want, trace := range map[int]*idempotency.Trace{1: nil, 3: {Swept: func(idempotency.SweepEvent) {}}} {
		listings := 0
		s := &repeatingStore{memory(), func(f idempotency.Filter) error {
			listings++
			if !f.Due && (f.State == 0 || f.State == idempotency.StateSuccess) {
				t.Errorf("%+v reads completed records", f)
			}
			return nil
		}}
		g := guard(t, s, idempotency.Config{Reconciler: (&table{}).truthful, Trace: trace})
		if _, err := g.Sweep(t.Context(), 1); err != nil || listings != want {
			t.Errorf("got %d listings, %v, want %d", listings, err, want)
		}
	}
}
