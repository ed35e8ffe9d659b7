package memstore

import (
	"context"
	"fmt"
	"runtime"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/fingerprint"
	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/idempotency/storetest"
	"github.com/quorumlock/quorumlock/internal/harness/bubble"
)

// subject returns a Subject for tested, which must keep its records in s.
func subject(tested idempotency.Store, s *Store) storetest.Subject {
	return storetest.Subject{
		Store: tested,
		Elapse: func(_ context.Context, k idempotency.Key, d time.Duration) error {
			s.mu.Lock()
			defer s.mu.Unlock()
			if rec := s.records[k]; rec != nil {
				rec.StartedAt, rec.ExpiresAt = rec.StartedAt.Add(-d), rec.ExpiresAt.Add(-d)
				if !rec.LeaseUntil.IsZero() {
					rec.LeaseUntil = rec.LeaseUntil.Add(-d)
				}
			}
			return nil
		},
		Forget: func(_ context.Context, k idempotency.Key) error {
			s.mu.Lock()
			defer s.mu.Unlock()
			delete(s.records, k)
			return nil
		},
	}
}

func TestStore(t *testing.T) {
	s := New(nil)
	storetest.Run(t, subject(s, s))
}

func request(value string, lease, retention time.Duration) idempotency.ClaimRequest {
	return idempotency.ClaimRequest{
		Key:         idempotency.Key{Operation: "orders", Principal: "u1001", Value: value},
		Fingerprint: fingerprint.Print("v1:x"), Owner: idempotency.NewToken(), Lease: lease, Retention: retention,
	}
}

func TestClaimEvictsExpiredRecords(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := New(clock.NewSkewed(1))
		const many = 20_000
		claim := func(round, i int) {
			if _, err := s.Claim(t.Context(), request(fmt.Sprint(round, " ", i), time.Second, time.Minute)); err != nil {
				t.Fatal(err)
			}
		}
		for i := range many {
			claim(1, i)
		}
		if len(s.records) != many {
			t.Fatalf("%d records, want %d", len(s.records), many)
		}
		time.Sleep(time.Hour)
		for i := range many {
			claim(2, i)
		}
		if n := len(s.records); n > many*11/10 {
			t.Errorf("got %d records, want at most 10%% more than the %d unexpired ones", n, many)
		}
	})
}

func heapBytes() int64 {
	runtime.GC()
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

// A claim scans the map's empty slots, so a small map also means a fast claim.
func TestFewClaimsFreeExpiredBurst(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const burst, later = 30_000, 300
		s := New(clock.NewSkewed(1))
		claim := func(i int) {
			if _, err := s.Claim(t.Context(), request(fmt.Sprint(i), time.Second, time.Minute)); err != nil {
				t.Fatal(err)
			}
		}
		before := heapBytes()
		for i := range burst {
			claim(i)
		}
		time.Sleep(time.Hour)
		claim(burst)
		if evicted := burst + 1 - len(s.records); evicted > 1000 {
			t.Errorf("one claim evicted %d records, want at most 1,000", evicted)
		}
		for i := range later {
			claim(burst + i)
		}
		if grown := heapBytes() - before; grown > 512<<10 {
			t.Errorf("%d records keep %d bytes, want at most 512 KiB", len(s.records), grown)
		}
		if n := len(s.listMatching(idempotency.Filter{})); n != later {
			t.Errorf("%d unexpired records, want %d", n, later)
		}
	})
}

func TestWallClockStepsDoNotExpireLease(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := clock.NewSkewed(1)
		s := New(c)
		first := request("req-001", time.Minute, time.Hour)
		for _, step := range []time.Duration{0, 3 * time.Hour, -9 * time.Hour} {
			c.Step(step)
			r := first
			if step != 0 {
				r.Owner = idempotency.NewToken()
			}
			got, err := s.Claim(t.Context(), r)
			if err != nil || (got.Outcome == idempotency.Created) != (step == 0) {
				t.Errorf("after a step of %v: %v, %v", step, got.Outcome, err)
			}
		}
		time.Sleep(time.Minute)
		if got, err := s.Claim(t.Context(), request("req-001", time.Minute, time.Hour)); err != nil || got.Outcome != idempotency.Takeover {
			t.Errorf("after a minute: %v, %v", got.Outcome, err)
		}
	})
}
