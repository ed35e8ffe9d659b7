package idempotency_test

import (
	"context"
	"errors"
	"testing"

	"github.com/quorumlock/quorumlock/idempotency"
)

func TestLookupReturnsRecordAndResult(t *testing.T) {
	s := memory()
	g := guard(t, s, idempotency.Config{Seal: seal(t, sealKey("k"))})
	if _, _, err := g.Lookup(t.Context(), order); !errors.Is(err, idempotency.ErrNotFound) {
		t.Errorf("before: %v", err)
	}
	var c counter
	g.Do(t.Context(), asked, func(ctx context.Context, ex *idempotency.Execution) (idempotency.Result, error) {
		if record, r, err := g.Lookup(ctx, order); err != nil || record.State != idempotency.StateInProgress || r.Response != nil {
			t.Errorf("running: %+v, %+v, %v", record, r, err)
		}
		return c.answering("o1001", 0)(ctx, ex)
	})
	if record, r, err := g.Lookup(t.Context(), order); err != nil || record.State != idempotency.StateSuccess || string(r.Response) != "o1001" {
		t.Errorf("done: %+v, %q, %v", record, r.Response, err)
	}
	blind := guard(t, s, idempotency.Config{})
	if record, _, err := blind.Lookup(t.Context(), order); !errors.Is(err, idempotency.ErrNotReplayable) || record.State != idempotency.StateSuccess {
		t.Errorf("without the encryption key: %+v, %v", record, err)
	}
}

func TestResolveAppliesVerdict(t *testing.T) {
	for name, c := range map[string]struct {
		decision idempotency.Verdict
		answer   string
		runs     int
	}{
		"happened":       {idempotency.Happened(idempotency.Result{Response: []byte("by hand")}), "by hand", 1},
		"did not happen": {idempotency.DidNotHappen(), "o1001", 2},
	} {
		t.Run(name, func(t *testing.T) {
			g := guard(t, memory(), idempotency.Config{Seal: seal(t, sealKey("k"))})
			var run counter
			if err := g.Resolve(t.Context(), order, 1, c.decision); !errors.Is(err, idempotency.ErrNotUnknown) {
				t.Errorf("without a record: %v", err)
			}
			g.Do(t.Context(), asked, run.failing(errors.New("500")))
			if err := g.Resolve(t.Context(), order, 2, c.decision); !errors.Is(err, idempotency.ErrNotUnknown) {
				t.Errorf("wrong attempt number: %v", err)
			}
			if err := g.Resolve(t.Context(), order, 1, idempotency.CannotTell("?")); !errors.Is(err, idempotency.ErrInvalid) {
				t.Errorf("CannotTell verdict: %v", err)
			}
			if err := g.Resolve(t.Context(), order, 1, c.decision); err != nil {
				t.Fatal(err)
			}
			if r, _, err := g.Do(t.Context(), asked, run.answering("o1001", 0)); err != nil || string(r.Response) != c.answer || run.runs() != c.runs {
				t.Errorf("%q, %v, %d runs", r.Response, err, run.runs())
			}
			if err := g.Resolve(t.Context(), order, 1, c.decision); !errors.Is(err, idempotency.ErrNotUnknown) {
				t.Errorf("second Resolve: %v", err)
			}
		})
	}
}

func TestResolveHonorsMaxResponse(t *testing.T) {
	for response, want := range map[string]error{"1234": nil, "12345": idempotency.ErrNotReplayable} {
		g := guard(t, memory(), idempotency.Config{MaxResponse: 4})
		var run counter
		g.Do(t.Context(), asked, run.failing(errors.New("500")))
		if err := g.Resolve(t.Context(), order, 1, idempotency.Happened(idempotency.Result{Response: []byte(response)})); err != nil {
			t.Fatal(err)
		}
		if _, _, err := g.Do(t.Context(), asked, run.answering("again", 0)); !errors.Is(err, want) || run.runs() != 1 {
			t.Errorf("retry after resolving with %q: got %v and %d runs, want %v and 1 run", response, err, run.runs(), want)
		}
	}
}

// bare wraps a store to hide its optional interfaces.
type bare struct{ idempotency.Store }

func TestSweepAndResolveRejectInvalidSetup(t *testing.T) {
	var questions []idempotency.Record
	ask := idempotency.Config{Reconciler: stubReconciler(idempotency.DidNotHappen(), nil, &questions)}
	for name, c := range map[string]struct {
		store  idempotency.Store
		config idempotency.Config
		limit  int
	}{
		"no Lister":     {bare{memory()}, ask, 1},
		"no Reconciler": {memory(), idempotency.Config{}, 1},
		"zero limit":    {memory(), ask, 0},
	} {
		if _, err := guard(t, c.store, c.config).Sweep(t.Context(), c.limit); !errors.Is(err, idempotency.ErrInvalid) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if err := guard(t, bare{memory()}, ask).Resolve(t.Context(), order, 1, idempotency.DidNotHappen()); !errors.Is(err, idempotency.ErrInvalid) {
		t.Errorf("resolve: %v", err)
	}
}
