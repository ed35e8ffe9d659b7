package idempotency_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/internal/harness/bubble"
)

func TestSweepReconcilesDueRecords(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := memory()
		verdicts := map[string]idempotency.Verdict{
			"happened":     idempotency.Happened(idempotency.Result{Response: []byte("o1001")}),
			"tombstone":    idempotency.Happened(idempotency.Result{Tombstone: true}),
			"did not":      idempotency.DidNotHappen(),
			"cannot tell":  idempotency.CannotTell("two match"),
			"zero verdict": {},
		}
		config := idempotency.Config{Reconciler: func(_ context.Context, r idempotency.Record) (idempotency.Verdict, error) {
			return verdicts[r.Key.Value], nil
		}}
		claim := func(name string, lease time.Duration) {
			_, err := s.Claim(t.Context(), idempotency.ClaimRequest{
				Key: idempotency.Key{Operation: "orders", Principal: "u", Value: name}, Fingerprint: "v1:x",
				Owner: "dead", Lease: lease, Retention: 24 * time.Hour,
			})
			if err != nil {
				t.Fatal(err)
			}
		}
		for name := range verdicts {
			claim(name, time.Minute)
		}
		claim("running", time.Hour)
		g := guard(t, s, config)
		if report, err := g.Sweep(t.Context(), 100); err != nil || report != (idempotency.SweepReport{}) {
			t.Errorf("before lease expiry: %+v, %v", report, err)
		}
		time.Sleep(2 * time.Minute)
		if report, err := g.Sweep(t.Context(), 2); err != nil || report.Repaired+report.Freed+report.Unknown != 2 {
			t.Errorf("limit 2: %+v, %v", report, err)
		}
		g.Sweep(t.Context(), 100)
		after := func(name string) idempotency.State {
			r, _ := s.Get(t.Context(), idempotency.Key{Operation: "orders", Principal: "u", Value: name})
			return r.State
		}
		for name, want := range map[string]idempotency.State{
			"happened": idempotency.StateSuccess, "tombstone": idempotency.StateSuccess, "did not": 0,
			"cannot tell": idempotency.StateUnknown, "zero verdict": idempotency.StateUnknown, "running": idempotency.StateInProgress,
		} {
			if got := after(name); got != want {
				t.Errorf("%s is %v, want %v", name, got, want)
			}
		}
		time.Sleep(31 * time.Second)
		if report, err := g.Sweep(t.Context(), 100); err != nil || report != (idempotency.SweepReport{Unknown: 2}) {
			t.Errorf("after the pause: %+v, %v", report, err)
		}
		if report, err := g.Sweep(t.Context(), 100); err != nil || report != (idempotency.SweepReport{}) {
			t.Errorf("within the pause: %+v, %v", report, err)
		}
	})
}

// Records that stay UNKNOWN must not starve the others.
func TestSweepDoesNotStarveRecords(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := memory()
		asked := map[string]int{}
		g := guard(t, s, idempotency.Config{Reconciler: func(_ context.Context, r idempotency.Record) (idempotency.Verdict, error) {
			asked[r.Key.Value]++
			return idempotency.CannotTell("two match"), nil
		}})
		for _, name := range strings.Split("abcdef", "") {
			_, err := s.Claim(t.Context(), idempotency.ClaimRequest{
				Key: idempotency.Key{Operation: "orders", Principal: "u", Value: name}, Fingerprint: "v1:x",
				Owner: "dead", Lease: time.Second, Retention: 24 * time.Hour,
			})
			if err != nil {
				t.Fatal(err)
			}
		}
		for range 3 {
			time.Sleep(time.Minute)
			if report, err := g.Sweep(t.Context(), 2); err != nil || report.Unknown != 2 {
				t.Errorf("%+v, %v", report, err)
			}
		}
		if len(asked) != 6 {
			t.Errorf("reconciled %v, want each of the 6 records once", asked)
		}
	})
}

func TestSweepStopsOnError(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m := memory()
		interrupted(t, m)
		s := struct {
			*faultyStore
			idempotency.Lister
		}{&faultyStore{Store: m, fails: func(int, string) fault { return requestLost }}, m}
		var questions []idempotency.Record
		g := guard(t, s, idempotency.Config{Reconciler: stubReconciler(idempotency.DidNotHappen(), nil, &questions)})
		if report, err := g.Sweep(t.Context(), 100); !errors.Is(err, idempotency.ErrStoreUnavailable) || report != (idempotency.SweepReport{}) {
			t.Errorf("claims fail: %+v, %v", report, err)
		}
		ended, cancel := context.WithCancel(t.Context())
		cancel()
		if _, err := g.Sweep(ended, 100); !errors.Is(err, context.Canceled) {
			t.Errorf("canceled context: %v", err)
		}
		if len(questions) > 0 {
			t.Errorf("unexpected Reconciler calls: %+v", questions)
		}
	})
}

// A verdict that was not stored, because the record changed owners during the
// reconciliation, must not be counted.
func TestSweepCountsLostRecordAsBusy(t *testing.T) {
	for _, verdict := range []idempotency.Verdict{
		idempotency.Happened(idempotency.Result{}), idempotency.Happened(idempotency.Result{Tombstone: true}),
		idempotency.DidNotHappen(), idempotency.CannotTell("two match"),
	} {
		bubble.Test(t, func(t *testing.T) {
			m := memory()
			interrupted(t, m)
			s := struct {
				*faultyStore
				idempotency.Lister
			}{&faultyStore{Store: m, fails: func(_ int, step string) fault {
				if step == "renew" {
					return requestLost
				}
				return fine
			}}, m}
			g := guard(t, s, idempotency.Config{Reconciler: func(context.Context, idempotency.Record) (idempotency.Verdict, error) {
				time.Sleep(time.Minute)
				c, err := m.Claim(t.Context(), idempotency.ClaimRequest{
					Key: order, Fingerprint: asked.Fingerprint, Owner: "other", Lease: time.Hour, Retention: time.Hour,
				})
				if err != nil || c.Outcome != idempotency.Takeover {
					t.Errorf("competing claim: %v, %v", c.Outcome, err)
				}
				return verdict, nil
			}})
			if report, err := g.Sweep(t.Context(), 1); err != nil || report != (idempotency.SweepReport{Busy: 1}) {
				t.Errorf("%v: got %+v, %v, want 1 busy record", verdict, report, err)
			}
		})
	}
}

func TestSweepReportsCancellationAsContextError(t *testing.T) {
	for _, when := range []string{"before the sweep", "after a rejected claim"} {
		bubble.Test(t, func(t *testing.T) {
			m := memory()
			interrupted(t, m)
			time.Sleep(time.Second)
			addUnknown(t, m, "second", 0)
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			if when == "before the sweep" {
				cancel()
			}
			// Another process takes the record over after it was listed.
			s := struct {
				*faultyStore
				idempotency.Lister
			}{&faultyStore{Store: m, fails: func(int, string) fault {
				m.Claim(t.Context(), idempotency.ClaimRequest{
					Key: order, Fingerprint: asked.Fingerprint, Owner: "other", Lease: time.Hour, Retention: time.Hour,
				})
				return fine
			}}, m}
			g := guard(t, s, idempotency.Config{
				Reconciler: (&table{}).truthful,
				Trace:      &idempotency.Trace{Claimed: func(idempotency.ClaimEvent) { cancel() }},
			})
			if _, err := g.Sweep(ctx, 2); !errors.Is(err, context.Canceled) || errors.Is(err, idempotency.ErrStoreUnavailable) {
				t.Errorf("canceled %s: got %v, want only the context's error", when, err)
			}
		})
	}
}
