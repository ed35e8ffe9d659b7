package postgres

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/idempotency/pgstore"
	"github.com/quorumlock/quorumlock/internal/harness/poll"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlocktest"
)

// mount, sellHandler, refreshRates, chargeKey and enqueueReceipt are the recipes in docs/http.md.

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

func chargeKey(ctx context.Context) string {
	key := httpguard.RunOf(ctx).Key.String() // includes the operation and the user
	return fmt.Sprintf("charge-%x", sha256.Sum256([]byte(key)))
}

func enqueueReceipt(ctx context.Context, orderID int64) error {
	_, err := pgstore.Tx(ctx).ExecContext(ctx, "INSERT INTO outbox (kind, order_id) VALUES ('receipt', $1)", orderID)
	return err
}

func TestRecipesForOtherSystemsSurviveRollback(t *testing.T) {
	db := database(t, "CREATE TABLE outbox (kind text, order_id bigint)")
	g, err := pgstore.NewTxGuard(t.Context(), db, pgstore.TxConfig{})
	must(t, err)
	defer g.Wait(t.Context())
	charges := map[string]bool{}
	for _, key := range []string{"a", "b"} {
		for _, status := range []int{500, 201, 201} {
			wantResponse(t, post(protect(t, g, httpguard.IdempotentConfig{}, func(w http.ResponseWriter, r *http.Request) {
				charges[chargeKey(r.Context())] = true
				must(t, enqueueReceipt(r.Context(), 1001))
				w.WriteHeader(status)
			}), key), status, "")
		}
	}
	if receipts := queryInt(t, db, "SELECT count(*) FROM outbox"); receipts != 2 || len(charges) != 2 {
		t.Errorf("got %d receipts and %d charges, want 2 of each", receipts, len(charges))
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
