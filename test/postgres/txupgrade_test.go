package postgres

import (
	"context"
	"reflect"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/idempotency/pgstore"
)

func (s *shop) store(t *testing.T) *pgstore.Store {
	store, err := pgstore.New(s.db, pgstore.Config{})
	must(t, err)
	return store
}

func TestTxGuardSharesResultsWithLeasedGuard(t *testing.T) {
	s := newShop(t, directDrivers[0])
	g, leased := s.guard(t, 1, pgstore.TxConfig{}), guard(t, s.store(t), idempotency.Config{Reconciler: idempotency.RunAgain})
	for key, guards := range map[string][]*idempotency.Guard{"upgrade": {leased, g}, "downgrade": {g, leased}} {
		var runs atomic.Int32
		for _, g := range guards {
			result, _, err := g.Do(t.Context(), requestFor(key), respondWith(&runs, key))
			if err != nil || string(result.Response) != key || runs.Load() != 1 {
				t.Errorf("%s: got %q and %v after %d executions", key, result.Response, err, runs.Load())
			}
		}
	}
}

func TestLeasedGuardCannotRepeatTransaction(t *testing.T) {
	s := newShop(t, directDrivers[0])
	g := s.guard(t, 1, pgstore.TxConfig{})
	var runs atomic.Int32

	finish := s.hold(t, g, "open")
	hasty := guard(t, s.store(t), idempotency.Config{StoreTimeout: 100 * time.Millisecond})
	_, _, err := hasty.Do(t.Context(), requestFor("open"), respondWith(&runs, ""))
	wantErr(t, "during the transaction", err, idempotency.ErrStoreUnavailable)
	must(t, finish())

	_, _, err = g.Do(t.Context(), orderRequest, func(ctx context.Context, _ *idempotency.Execution) (idempotency.Result, error) {
		return o1001, pgstore.Tx(ctx).Commit()
	})
	wantErrText(t, err, "called Commit")
	must(t, elapse(s.db)(t.Context(), order, time.Hour))
	leased := guard(t, s.store(t), idempotency.Config{Reconciler: idempotency.RunAgain})
	_, _, err = leased.Do(t.Context(), orderRequest, respondWith(&runs, ""))
	wantErr(t, "after the operation's own commit", err, idempotency.ErrNotReplayable)
	if runs.Load() != 0 {
		t.Errorf("the leased guard executed %d times, want 0", runs.Load())
	}
}

func TestTxGuardLeavesInterruptedRecordsToOperator(t *testing.T) {
	forEachShop(t, allDrivers, func(t *testing.T, s *shop) {
		ctx, g, store := t.Context(), s.guard(t, 1, pgstore.TxConfig{}), s.store(t)
		for _, c := range []struct {
			key     string
			failed  bool
			verdict idempotency.Verdict
			orders  int
		}{
			{"crashed early", false, idempotency.DidNotHappen(), 1},
			{"crashed late", false, idempotency.Happened(o1001), 0},
			{"failed early", true, idempotency.DidNotHappen(), 1},
			{"failed late", true, idempotency.Happened(o1001), 0},
		} {
			k := requestFor(c.key).Key
			_, err := store.Claim(ctx, idempotency.ClaimRequest{Key: k, Fingerprint: printOfX, Owner: "a", Lease: time.Hour, Retention: 24 * time.Hour})
			must(t, err)
			_, err = s.do(t, g, c.key)
			wantErr(t, "Do during the lease", err, idempotency.ErrInProgress)
			wantErr(t, "Resolve during the lease", g.Resolve(ctx, k, 1, c.verdict), idempotency.ErrNotUnknown)
			if c.failed {
				must(t, store.MarkUnknown(ctx, idempotency.UnknownRequest{Key: k, Owner: "a"}))
			}
			must(t, elapse(s.db)(ctx, k, 2*time.Hour))

			before, err := store.Get(ctx, k)
			must(t, err)
			_, err = s.do(t, g, c.key)
			wantErr(t, c.key, err, idempotency.ErrUnknown)
			if after, err := store.Get(ctx, k); !reflect.DeepEqual(before, after) {
				t.Errorf("the record changed from %+v to %+v, %v", before, after, err)
			}
			record, _, err := g.Lookup(ctx, k)
			must(t, err)
			must(t, g.Resolve(ctx, k, record.Attempt, c.verdict))
			s.mustDo(t, g, c.key)
			s.wantOrders(t, c.key, c.orders)
		}
		_, err := g.Sweep(ctx, 1)
		wantErr(t, "Sweep", err, idempotency.ErrInvalid)
	})
}
