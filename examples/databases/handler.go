package databases

import (
	"context"
	"database/sql"
	"log"
	"net/http"
	"time"

	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/idempotency/pgstore"
)

// ordersHandler is the handler in httpguard's documentation. It stands in for your service.
func ordersHandler(ctx context.Context, db *sql.DB, user func(*http.Request) string) (http.Handler, error) {
	guard, err := pgstore.NewTxGuard(ctx, db, pgstore.TxConfig{})
	if err != nil {
		return nil, err
	}
	once, err := httpguard.Idempotent(guard, httpguard.IdempotentConfig{Principal: user, Required: true, Wait: 10 * time.Second})
	if err != nil {
		return nil, err
	}
	return once(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, err := pgstore.Tx(r.Context()).ExecContext(r.Context(), "INSERT INTO purchase (customer) VALUES ($1)", user(r))
		if err != nil {
			log.Print(err)
			http.Error(w, "try again", http.StatusInternalServerError) // rolls back
			return
		}
		w.WriteHeader(http.StatusCreated)
	})), nil
}
