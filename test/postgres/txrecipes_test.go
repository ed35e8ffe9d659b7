package postgres

import (
	"context"
	"crypto/sha256"
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/idempotency/pgstore"
	"github.com/quorumlock/quorumlock/redlock"
)

// sellHandler, chargeKey and enqueueReceipt are the recipes in docs/http.md.

func sellHandler(locker *redlock.Locker, sell func(context.Context) error, wakeWorker func(context.Context)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		ctx := r.Context()
		if _, err := pgstore.Hold(ctx, locker.WithMaxWait(time.Second), "stock:42"); err != nil {
			http.Error(w, "try again", http.StatusServiceUnavailable) // a 409 would be replayed to retries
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
