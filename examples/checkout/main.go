// Command checkout sells three books through POST /orders, with one order per Idempotency-Key.
// Without -db, it starts a temporary PostgreSQL server from the local installation or in Docker.
package main

import (
	"context"
	"database/sql"
	"errors"
	"flag"
	"fmt"
	"log"
	"log/slog"
	"net"
	"net/http"
	"os"
	"os/signal"
	"strconv"
	"syscall"
	"time"

	_ "github.com/jackc/pgx/v5/stdlib" // registers the "pgx" driver

	"github.com/quorumlock/quorumlock/examples/internal/localdb"
	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/idempotency/pgstore"
	"github.com/quorumlock/quorumlock/tracelog"
)

const schema = `SELECT pg_advisory_xact_lock(1); -- instances may start together
	CREATE TABLE IF NOT EXISTS stock (product bigint PRIMARY KEY, available int NOT NULL);
	CREATE TABLE IF NOT EXISTS purchase (id bigserial PRIMARY KEY, customer text NOT NULL, product bigint NOT NULL);
	INSERT INTO stock VALUES (42, 3) ON CONFLICT DO NOTHING`

func routes(ctx context.Context, db *sql.DB) (http.Handler, error) {
	guard, err := pgstore.NewTxGuard(ctx, db, pgstore.TxConfig{Trace: tracelog.Idempotency(slog.Default())})
	if err != nil {
		return nil, err
	}
	protect, err := httpguard.Idempotent(guard, httpguard.IdempotentConfig{Principal: user, Required: true, Wait: 10 * time.Second})
	if err != nil {
		return nil, err
	}
	mux := http.NewServeMux()
	mux.Handle("POST /orders", protect(http.HandlerFunc(createOrder)))
	return mux, nil
}

func createOrder(w http.ResponseWriter, r *http.Request) {
	product, err := strconv.Atoi(r.FormValue("product"))
	if err != nil {
		http.Error(w, "the form field product must be a number", http.StatusBadRequest)
		return
	}
	var id int64
	err = pgstore.Tx(r.Context()).QueryRowContext(r.Context(), `
		WITH sold AS (UPDATE stock SET available = available - 1 WHERE product = $1 AND available > 0 RETURNING product)
		INSERT INTO purchase (customer, product) SELECT $2, product FROM sold RETURNING id`, product, user(r)).Scan(&id)
	switch {
	case errors.Is(err, sql.ErrNoRows):
		http.Error(w, "sold out", http.StatusConflict) // stored, and replayed to retries
	case err != nil:
		log.Print(err)
		http.Error(w, "try again", http.StatusInternalServerError) // rolled back, so a retry runs
	default:
		w.WriteHeader(http.StatusCreated) // sent after the commit
		fmt.Fprintln(w, "order", id)
	}
}

// user stands in for authentication. A real service must not trust this header.
func user(r *http.Request) string { return r.Header.Get("X-User") }

func main() {
	dsn := flag.String("db", "", "PostgreSQL connection string (default: start a temporary server)")
	addr := flag.String("listen", "127.0.0.1:8080", "address to listen on")
	flag.Parse()
	listener, err := net.Listen("tcp", *addr)
	if err != nil {
		log.Fatal(err)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := serve(ctx, listener, *dsn); err != nil {
		log.Fatal(err)
	}
}

// serve handles requests until ctx is done.
func serve(ctx context.Context, listener net.Listener, dsn string) error {
	postgres, err := localdb.Start(ctx, dsn) // your own service needs only sql.Open
	if err != nil {
		return err
	}
	defer postgres.Close()
	db, err := sql.Open("pgx", postgres.DSN)
	if err != nil {
		return err
	}
	defer db.Close()
	db.SetMaxOpenConns(16) // each request uses one connection, and the guard leaves one free
	db.SetMaxIdleConns(16)
	if _, err := db.ExecContext(ctx, schema); err != nil {
		return err
	}
	handler, err := routes(ctx, db)
	if err != nil {
		return err
	}
	fmt.Printf("Try this twice:\n  curl -i http://%s/orders -H 'X-User: u1001' -H 'Idempotency-Key: req-001' -d product=42\n", listener.Addr())
	server := &http.Server{Handler: handler, ReadTimeout: time.Minute}
	failed := make(chan error, 1)
	go func() { failed <- server.Serve(listener) }()
	select {
	case err := <-failed:
		return err
	case <-ctx.Done():
		return server.Shutdown(context.Background())
	}
}
