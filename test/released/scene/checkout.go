package scene

import (
	"context"
	"database/sql"
	"net/http"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/idempotency/pgstore"
)

// Window is the KeylessWindow and the retention of the records that format 5 adds.
const Window = 24 * time.Hour

// patience is a timeout that a busy machine does not reach.
const patience = 3 * time.Minute

// OrdersSchema creates the table that [Checkout] writes to in a transaction.
const OrdersSchema = "CREATE TABLE orders (path text NOT NULL, note text NOT NULL)"

// The requests that select the outcome of [Checkout].
var (
	// Committed succeeds.
	Committed = order("committed")

	// Rejected gets status 402.
	Rejected = order("rejected")

	// SelfCommitted makes the handler commit the guard's transaction, which leaves a tombstone.
	SelfCommitted = order("self-committed")

	// Failed gets status 500, which leaves an unknown outcome in a store.
	Failed = order("failed")
)

func order(name string) Request {
	return Request{Name: name, Target: "/orders/" + name, Type: "application/json", Body: `{"n": 1}`, Other: `{"n": 2}`}
}

// Keyless lists the successful requests that are recorded without a key. Invalid content
// has a fingerprint only in such requests.
var Keyless = slices.Concat(Requests, []Request{
	{Name: "invalid", Target: "/orders?a=1", Type: "application/json", Body: `{"n": 1, "n": 1}`, Other: `{"n": 1, "n": 2}`},
})

// WithoutKey returns a handler that removes the idempotency key and calls next.
func WithoutKey(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.Header.Del("Idempotency-Key")
		next.ServeHTTP(w, r)
	})
}

// StoreGuard returns the guard of a [Checkout] that keeps its records in store.
func StoreGuard(store idempotency.Store) (*idempotency.Guard, error) {
	return idempotency.New(store, idempotency.Config{
		Retention: Window, Lease: time.Hour, ExecTimeout: time.Hour, StoreTimeout: patience, Holder: "a program",
	})
}

// TxGuard returns the application's transactional guard. If sealed is set, it encrypts
// responses with a fixed key.
func TxGuard(ctx context.Context, db *sql.DB, sealed bool) (*idempotency.Guard, error) {
	cfg := pgstore.TxConfig{Retention: Window, ExecTimeout: patience, Holder: "a program"}
	if sealed {
		seal, err := newSeal()
		if err != nil {
			return nil, err
		}
		cfg.Seal = seal
	}
	return pgstore.NewTxGuard(ctx, db, cfg)
}

// Checkout returns a handler that guards requests with or without a key, and responds to
// each new one with note. Under a transactional guard, it first inserts an order with that note.
func Checkout(guard *idempotency.Guard, note string) (http.Handler, error) {
	middleware, err := httpguard.Idempotent(guard, httpguard.IdempotentConfig{
		Principal:     func(*http.Request) string { return "u1" },
		KeylessWindow: Window,
	})
	if err != nil {
		return nil, err
	}
	return middleware(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := insertOrder(r, note); err != nil {
			http.Error(w, err.Error(), http.StatusBadGateway) // a status that no request expects
			return
		}
		w.Header().Set("Content-Type", "text/plain")
		switch r.URL.Path {
		case Rejected.Target:
			w.WriteHeader(http.StatusPaymentRequired)
		case Failed.Target:
			w.WriteHeader(http.StatusInternalServerError)
		default:
			w.WriteHeader(http.StatusCreated)
		}
		w.Write([]byte(note))
	})), nil
}

// insertOrder writes to the transaction of r, if it has one.
func insertOrder(r *http.Request, note string) error {
	tx := pgstore.Tx(r.Context())
	if tx == nil {
		return nil
	}
	if _, err := tx.ExecContext(r.Context(), "INSERT INTO orders VALUES ($1, $2)", r.URL.Path, note); err != nil {
		return err
	}
	if r.URL.Path == SelfCommitted.Target {
		return tx.Commit()
	}
	return nil
}
