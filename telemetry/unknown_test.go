package telemetry_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/idempotency/memstore"
	"github.com/quorumlock/quorumlock/internal/harness/bubble"
)

// A sweeper is a Guard that reports to a fixture. Its Reconciler takes delay to
// return verdict, which is initially CannotTell.
type sweeper struct {
	*fixture
	t       *testing.T
	guard   *idempotency.Guard
	verdict idempotency.Verdict
	delay   time.Duration
}

func newStore() *memstore.Store { return memstore.New(clock.NewSkewed(1)) }

func newSweeper(t *testing.T, w *fixture, store idempotency.Store, trace *idempotency.Trace) *sweeper {
	t.Helper()
	s := &sweeper{fixture: w, t: t}
	var err error
	s.guard, err = idempotency.New(store, idempotency.Config{
		Clock: clock.NewSkewed(1), Trace: trace,
		Reconciler: func(context.Context, idempotency.Record) (idempotency.Verdict, error) {
			time.Sleep(s.delay)
			return s.verdict, nil
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// newInstance returns a sweeper with its own metrics, as in a separate process.
func newInstance(t *testing.T, store idempotency.Store) *sweeper {
	w := newFixture(t, shop)
	return newSweeper(t, w, store, w.Idempotency())
}

// request sends a request whose execution fails with an unknown outcome.
func (s *sweeper) request(operation, key string) idempotency.Info {
	r := idempotency.Request{Key: idempotency.Key{Operation: operation, Principal: "u1", Value: key}, Fingerprint: "v1:x"}
	_, info, _ := s.guard.Do(s.t.Context(), r, func(context.Context, *idempotency.Execution) (idempotency.Result, error) {
		return idempotency.Result{}, errors.New("timeout")
	})
	return info
}

// sweep sweeps the store and passes the report to Swept.
func (s *sweeper) sweep(operation string, limit int) {
	s.t.Helper()
	report, err := s.guard.Sweep(s.t.Context(), limit)
	if err != nil {
		s.t.Fatal(err)
	}
	s.Swept(s.t.Context(), operation, report)
}

func (w *fixture) wantUnknown(t *testing.T, class string, want int) {
	t.Helper()
	const name = "quorumlock_idempotency_unknown"
	got := slices.DeleteFunc(w.series(), func(s string) bool { return !strings.HasPrefix(s, name) })
	if line := fmt.Sprintf("%s{quorumlock_operation=%q} %d", name, class, want); !slices.Contains(got, line) {
		t.Errorf("got %q, want %s", got, line)
	}
}

func TestUnknownGaugeCountsRecordThatClientRetries(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newInstance(t, newStore())
		s.request("orders", "a")
		for range 16 {
			if info := s.request("orders", "a"); info.Outcome != idempotency.Takeover {
				t.Fatalf("retry: got %v, want a takeover", info.Outcome)
			}
			time.Sleep(10 * time.Second)
			s.sweep("orders", 100)
			s.wantUnknown(t, "orders", 1)
			time.Sleep(50 * time.Second)
		}
		s.verdict = idempotency.DidNotHappen()
		s.sweep("orders", 100)
		s.wantUnknown(t, "orders", 0)
	})
}

func TestUnknownGaugeCountsRecordDuringTakeover(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		store := newStore()
		slow, s := newInstance(t, store), newInstance(t, store)
		slow.delay = 10 * time.Second
		slow.request("orders", "a")
		done := make(chan idempotency.Info)
		go func() { done <- slow.request("orders", "a") }()
		synctest.Wait()
		s.sweep("orders", 100)
		s.wantUnknown(t, "orders", 1)
		if info := <-done; info.Outcome != idempotency.Takeover {
			t.Errorf("retry: got %v, want a takeover", info.Outcome)
		}
	})
}

func TestUnknownGaugeIsCompleteOnEveryInstance(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		store := newStore()
		instances := []*sweeper{newInstance(t, store), newInstance(t, store), newInstance(t, store)}
		for n := range 3 {
			instances[0].request("orders", fmt.Sprint(n))
		}
		for _, s := range instances { // they reconcile 2, 1 and 0 records
			s.sweep("orders", 2)
			s.wantUnknown(t, "orders", 3)
		}
	})
}

func TestUnknownGaugeUsesClassOfEachRecord(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newInstance(t, newStore())
		for _, operation := range []string{"orders.create", "orders.cancel", "refunds", "exports"} {
			s.request(operation, "a")
		}
		s.sweep("orders", 100)
		for class, want := range map[string]int{"orders": 2, "refunds": 1, "mails": 0, "_OTHER": 1} {
			s.wantUnknown(t, class, want)
		}
	})
}

func TestUnknownGaugeCombinesGuards(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w, store := newFixture(t, shop), newStore()
		trace := w.Idempotency()
		first, sameStore := newSweeper(t, w, store, trace), newSweeper(t, w, store, trace)
		otherStore, untraced := newSweeper(t, w, newStore(), trace), newSweeper(t, w, newStore(), nil)
		first.request("orders.create", "a")
		otherStore.request("orders.cancel", "a")
		untraced.request("refunds", "a")
		first.sweep("orders.create", 100)
		otherStore.sweep("orders.cancel", 100)
		sameStore.sweep("orders.create", 100)
		untraced.sweep("refunds", 100)
		w.wantUnknown(t, "orders", 2)
		w.wantUnknown(t, "refunds", 1)
	})
}

func TestSweptAddsOperationsOfOneClass(t *testing.T) {
	w := newFixture(t, shop)
	w.Swept(t.Context(), "orders.create", idempotency.SweepReport{Unknown: 3})
	w.Swept(t.Context(), "orders.cancel", idempotency.SweepReport{Unknown: 1})
	w.wantUnknown(t, "orders", 4)
	w.Swept(t.Context(), "orders.cancel", idempotency.SweepReport{})
	w.wantUnknown(t, "orders", 3)
}

func TestEqualReportsOfTwoGuardsBothCount(t *testing.T) {
	for name, trace := range map[string]*idempotency.Trace{
		"no hooks":    nil,
		"other hooks": {Swept: func(idempotency.SweepEvent) {}},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				traced := newInstance(t, newStore())
				for _, c := range []struct {
					operation, class string
					want             int
				}{{"refunds", "refunds", 1}, {"orders.cancel", "orders", 2}} {
					other := newSweeper(t, traced.fixture, newStore(), trace)
					traced.request("orders.create", "a")
					other.request(c.operation, "a")
					time.Sleep(time.Minute) // makes the records due
					traced.sweep("orders.create", 100)
					other.sweep(c.operation, 100)
					traced.wantUnknown(t, c.class, c.want)
				}
			})
		})
	}
}

func TestSweptIgnoresCountedReportAfterAnotherSweep(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		first := newInstance(t, newStore())
		second := newSweeper(t, first.fixture, newStore(), first.Idempotency())
		first.request("orders.create", "a")
		second.request("refunds", "a")
		report, err := first.guard.Sweep(t.Context(), 100)
		if err != nil || report.Unknown != 1 {
			t.Fatalf("%+v, %v", report, err)
		}
		second.sweep("refunds", 100)
		first.Swept(t.Context(), "orders", report)
		first.wantUnknown(t, "orders", 1)
		first.wantUnknown(t, "refunds", 1)
	})
}

func TestSweptDoesNotAddToCountOfSameOperation(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		store := newStore()
		traced := newInstance(t, store)
		traced.request("orders", "a")
		newSweeper(t, traced.fixture, store, nil).sweep("orders", 100)
		traced.sweep("all", 100)
		traced.wantUnknown(t, "orders", 1)
	})
}
