package postgres

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/idempotency/pgstore"
	"github.com/quorumlock/quorumlock/internal/harness/poll"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlocktest"
)

// The functions before the first test follow docs/http.md and docs/stores.md, which print some of them.

func mount(mux *http.ServeMux, prefix string, protect func(http.Handler) http.Handler, router http.Handler) {
	mux.Handle(prefix+"/", protect(http.StripPrefix(prefix, router)))
}

func sellHandler(locker *redlock.Locker, sell func(context.Context) error, wakeWorker func(context.Context)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		ctx := r.Context()
		_, err := pgstore.Hold(ctx, locker.WithMaxWait(time.Second), "stock:42")
		if errors.Is(err, redlock.ErrHeld) {
			http.Error(w, "try again", http.StatusTooManyRequests)
			return
		}
		if err != nil {
			http.Error(w, "try again", http.StatusServiceUnavailable)
			return
		}
		if err := sell(ctx); err != nil { // reads and writes through pgstore.Tx(ctx)
			http.Error(w, "try again", http.StatusInternalServerError)
			return
		}
		pgstore.AfterCommit(ctx, wakeWorker)
		w.WriteHeader(http.StatusCreated)
	}
}

func refreshRates(ctx context.Context, locker *redlock.Locker, refresh func(context.Context, *redlock.Lease) error) error {
	return locker.WithMaxWait(time.Second).Do(context.WithoutCancel(ctx), "rates", refresh)
}

func enqueueCharge(ctx context.Context, order int64) error {
	_, err := pgstore.Tx(ctx).ExecContext(ctx, "INSERT INTO outbox (order_id) VALUES ($1)", order)
	return err
}

// chargeNext returns sql.ErrNoRows if nothing is due. After a failure or crash, the order is due again in a minute.
func chargeNext(ctx context.Context, db *sql.DB, charge func(ctx context.Context, order int64, key string) error) error {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	var id string
	var order int64
	err := db.QueryRowContext(ctx, `UPDATE outbox SET due = now() + interval '1 minute'
		WHERE id = (SELECT id FROM outbox WHERE due <= now() ORDER BY due LIMIT 1 FOR UPDATE SKIP LOCKED)
		RETURNING id, order_id`).Scan(&id, &order)
	if err != nil {
		return err
	}
	if err := charge(ctx, order, id); err != nil {
		return err
	}
	_, err = db.ExecContext(ctx, "DELETE FROM outbox WHERE id = $1", id)
	return err
}

func TestOutboxRecipeChargesEachCommittedOrderOnce(t *testing.T) {
	db := database(t, sqlSnippet(t, "../../docs/http.md"))
	g, err := pgstore.NewTxGuard(t.Context(), db, pgstore.TxConfig{})
	must(t, err)
	defer g.Wait(t.Context())
	var lastOrder int64
	for _, key := range []string{"a", "b", "c"} {
		for _, status := range []int{500, 201, 201} { // a rollback, a commit and a replay
			wantResponse(t, post(protect(t, g, httpguard.IdempotentConfig{}, func(w http.ResponseWriter, r *http.Request) {
				lastOrder++
				must(t, enqueueCharge(r.Context(), lastOrder))
				w.WriteHeader(status)
			}), key), status, "")
		}
	}

	var mu sync.Mutex // guards calls
	calls := map[string][]int64{}
	errLostReply := errors.New("the provider charged, but its reply was lost")
	charge := func(_ context.Context, order int64, key string) error {
		mu.Lock()
		defer mu.Unlock()
		calls[key] = append(calls[key], order)
		if order == 2 && len(calls[key]) == 1 {
			return errLostReply
		}
		return nil
	}
	drain := func(wantLeft int64) {
		var workers sync.WaitGroup
		for range 4 {
			workers.Go(func() {
				var err error
				for err == nil || err == errLostReply {
					err = chargeNext(t.Context(), db, charge)
				}
				wantErr(t, "an idle worker", err, sql.ErrNoRows)
			})
		}
		workers.Wait()
		if left := queryInt(t, db, "SELECT count(*) FROM outbox"); left != wantLeft {
			t.Errorf("the outbox has %d rows, want %d", left, wantLeft)
		}
	}
	drain(1)
	_, err = db.ExecContext(t.Context(), "UPDATE outbox SET due = due - interval '1 minute'")
	must(t, err)
	drain(0)
	if got := fmt.Sprint(slices.SortedFunc(maps.Values(calls), slices.Compare)); got != "[[2 2] [4] [6]]" {
		t.Errorf("the provider's keys were used for the orders %s, want [[2 2] [4] [6]]", got)
	}
}

func TestMountRecipeSeparatesRouters(t *testing.T) {
	g := newShop(t, directDrivers[0]).guard(t, 1, pgstore.TxConfig{})
	idempotent, err := httpguard.Idempotent(g, httpguard.IdempotentConfig{Principal: oneUser, KeylessWindow: time.Hour})
	must(t, err)
	once, err := httpguard.SubmitOnce(httpguard.Quorum(patientLocker(t)), httpguard.SubmitConfig{Principal: oneUser, Window: true, TTL: 30 * time.Minute})
	must(t, err)
	for name, c := range map[string]struct {
		protect func(http.Handler) http.Handler
		key     []string
	}{
		"reused key":    {idempotent, []string{"k"}},
		"KeylessWindow": {idempotent, nil},
		"SubmitOnce":    {once, nil},
	} {
		mux := http.NewServeMux()
		for _, prefix := range []string{"/orders", "/shipments"} {
			runs, router := 0, http.NewServeMux()
			router.HandleFunc("POST /{id}/cancel", func(w http.ResponseWriter, _ *http.Request) {
				runs++
				w.WriteHeader(http.StatusOK)
			})
			mount(mux, prefix, c.protect, router)
			for range 2 {
				r := httptest.NewRequest("POST", prefix+"/7/cancel", nil)
				r.Header["Idempotency-Key"] = c.key
				mux.ServeHTTP(httptest.NewRecorder(), r)
			}
			if runs != 1 {
				t.Errorf("%s: the handler under %s ran %d times, want 1", name, prefix, runs)
			}
		}
	}
}

func TestSellRecipeSeparatesHeldLockFromOutage(t *testing.T) {
	nodes := redlocktest.NewNodes(1)
	sales := 0
	sell := func(context.Context) error {
		sales++
		return nil
	}
	g := newShop(t, directDrivers[0]).guard(t, 1, pgstore.TxConfig{})
	h := protect(t, g, httpguard.IdempotentConfig{}, sellHandler(nodes.Locker(t, fencedWriteConfig), sell, func(context.Context) {}))
	// On a busy machine, the recipe's wait can end before the node replies.
	retryUntil := func(status int) {
		t.Helper()
		if !poll.BecomesTrue(func() bool { return post(h, "a").Code == status }) {
			t.Fatalf("no retry got status %d", status)
		}
	}

	lease, err := nodes.Locker(t, fencedWriteConfig).Acquire(t.Context(), "stock:42")
	must(t, err)
	retryUntil(http.StatusTooManyRequests)
	must(t, lease.Release(t.Context()))
	nodes[0].Down()
	retryUntil(http.StatusServiceUnavailable)
	nodes[0].Up()
	retryUntil(http.StatusCreated)
	if sales != 1 {
		t.Errorf("got %d sales, want 1", sales)
	}
}

func TestRecipeForUnrelatedLockCommits(t *testing.T) {
	s, locker := newShop(t, directDrivers[0]), redlocktest.NewNodes(3).Locker(t, redlock.Config{TTL: time.Minute, MaxTTL: time.Minute})
	h := protect(t, s.guard(t, 1, pgstore.TxConfig{}), httpguard.IdempotentConfig{}, func(w http.ResponseWriter, r *http.Request) {
		err := refreshRates(r.Context(), locker, func(context.Context, *redlock.Lease) error { return nil })
		if errors.Is(err, redlock.ErrInvalid) { // on a busy machine, the wait can run out
			t.Error(err)
		}
		s.createOrder(w, r)
	})
	wantResponse(t, post(h, "k"), 201, "")
	s.wantOrders(t, "k", 1)
}
