package stack

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"testing"
	"time"

	_ "github.com/jackc/pgx/v5/stdlib" // registers the "pgx" driver
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"go.opentelemetry.io/otel/exporters/prometheus"
	"go.opentelemetry.io/otel/sdk/metric"

	"github.com/quorumlock/quorumlock/fence"
	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/idempotency/pgstore"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/telemetry"
)

// TestMain runs one instance of the service instead of the tests if STACK_NODES
// is set.
func TestMain(m *testing.M) {
	if os.Getenv("STACK_NODES") == "" {
		os.Exit(m.Run())
	}
	if err := runInstance(); err != nil {
		log.Fatal(err)
	}
}

// protect and rejectDuplicates are the functions in docs/stores.md, with the hooks
// from telemetry/README.md and timeouts for a busy machine.
func protect(createOrder http.Handler, db *sql.DB, user func(*http.Request) string, findOrder idempotency.Reconciler, t *telemetry.Telemetry) (http.Handler, error) {
	store, err := pgstore.New(db, pgstore.Config{})
	if err != nil {
		return nil, err
	}
	if _, err := db.Exec(store.Schema()); err != nil { // creates the table if missing; safe at every start
		return nil, err
	}
	guard, err := idempotency.New(store, idempotency.Config{Reconciler: findOrder, Trace: t.Idempotency(), StoreTimeout: 10 * time.Second, Lease: time.Minute})
	if err != nil {
		return nil, err
	}
	idempotent, err := httpguard.Idempotent(guard, httpguard.IdempotentConfig{Principal: user, Wait: time.Minute, KeylessWindow: time.Minute})
	if err != nil {
		return nil, err
	}
	return idempotent(createOrder), nil // wrap in authentication and compression
}

func rejectDuplicates(locker *redlock.Locker, user func(*http.Request) string, t *telemetry.Telemetry) (func(http.Handler) http.Handler, error) {
	return httpguard.SubmitOnce(httpguard.Quorum(locker), httpguard.SubmitConfig{Principal: user, Window: true, Decided: t.Submitted})
}

// runInstance serves on the listener in file descriptor 3 until SIGTERM. It sets
// up the database only when its standard input ends, so that all instances can
// do so at the same moment.
func runInstance() error {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	listener, err := net.FileListener(os.NewFile(3, "listener"))
	if err != nil {
		return err
	}
	reader, err := prometheus.New(prometheus.WithoutScopeInfo(), prometheus.WithoutTargetInfo())
	if err != nil {
		return err
	}
	t, err := telemetry.New(telemetry.Config{
		Meter:     metric.NewMeterProvider(metric.WithReader(reader)),
		Resources: []string{"stock", "submit"}, Operations: []string{"POST /orders", "PATCH /orders"},
	})
	if err != nil {
		return err
	}
	// The short MaxTTL shortens the quarantine of the new nodes. The long
	// NodeTimeout keeps a busy machine from looking like an outage.
	locker, err := redlock.Dial([]string{os.Getenv("STACK_NODES")}, redlock.Config{
		Fenced: true, TTL: 5 * time.Second, MaxTTL: 6 * time.Second, NodeTimeout: 1250 * time.Millisecond, Trace: t.Lock(),
	})
	if err != nil {
		return err
	}
	db, err := sql.Open("pgx", os.Getenv("STACK_DATABASE")+" default_query_exec_mode=exec")
	if err != nil {
		return err
	}
	defer db.Close()
	db.SetMaxIdleConns(workers)
	if err := db.PingContext(ctx); err != nil {
		return err
	}
	log.Print(connectedMessage)
	io.Copy(io.Discard, os.Stdin)

	user := func(r *http.Request) string { return r.Header.Get("User") }
	findOrder := func(context.Context, idempotency.Record) (idempotency.Verdict, error) {
		return idempotency.CannotTell("no request should be interrupted"), nil
	}
	handler := &orderHandler{db, locker, t, os.Getenv("STACK_GATE")}
	once, err := rejectDuplicates(locker, user, t)
	if err != nil {
		return err
	}
	orders, err := protect(handler, db, user, findOrder, t)
	if err != nil {
		return err
	}
	store, err := pgstore.New(db, pgstore.Config{})
	if err == nil {
		err = store.Check(ctx)
	}
	if err != nil {
		return err
	}
	watch := t.Watch(locker)
	go watch.Run(ctx)
	mux := http.NewServeMux()
	mux.Handle("/orders", orders)
	mux.Handle("PUT /orders", once(handler))
	mux.Handle("DELETE /orders", once(handler))
	mux.Handle("/readyz", watch)
	mux.Handle("/metrics", promhttp.Handler())
	server := &http.Server{Handler: mux}
	go server.Serve(listener)

	<-ctx.Done()
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	return errors.Join(server.Shutdown(ctx), locker.Close(ctx))
}

const connectedMessage = "connected to the database"

// schema has no unique constraint on orders, which would hide duplicates.
var schema = fmt.Sprintf(`
	CREATE TABLE stock (product int PRIMARY KEY, last_fence bigint NOT NULL DEFAULT 0);
	INSERT INTO stock SELECT generate_series(0, %d);
	CREATE TABLE orders (body text NOT NULL)`, products-1)

// An orderHandler stores each request's body under the fenced lock of a product.
// If the query has the parameter "wait", it then waits for the test's gate.
type orderHandler struct {
	db        *sql.DB
	locker    *redlock.Locker
	telemetry *telemetry.Telemetry
	gate      string // URL
}

func (h *orderHandler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if err := h.place(r); err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	w.WriteHeader(http.StatusCreated)
}

func (h *orderHandler) place(r *http.Request) error {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return err
	}
	product := r.URL.Query().Get("product")
	err = h.locker.Do(r.Context(), "stock:"+product, func(ctx context.Context, lease *redlock.Lease) error {
		err := h.db.QueryRowContext(ctx, `
			WITH sold AS (UPDATE stock SET last_fence = $1 WHERE product = $2 AND last_fence < $1 RETURNING 1)
			INSERT INTO orders SELECT $3 FROM sold RETURNING 1`, lease.Fence(), product, string(body)).Scan(new(int))
		if errors.Is(err, sql.ErrNoRows) {
			err = fence.ErrStale
		}
		h.telemetry.Fence(ctx, lease.Key(), err)
		return err
	})
	if err != nil || !r.URL.Query().Has("wait") {
		return err
	}
	resp, err := http.Get(h.gate)
	if err != nil {
		return err
	}
	return resp.Body.Close()
}
