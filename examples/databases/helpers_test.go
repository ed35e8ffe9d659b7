package databases

import (
	"context"
	"crypto/rand"
	"database/sql"
	_ "embed"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/idempotency/pgstore"
	"github.com/quorumlock/quorumlock/internal/harness/pgproc"
)

const insertOrder = "INSERT INTO orders (customer) VALUES ('alice')"

var (
	//go:embed shopdb/schema.sql
	schema string

	server *pgproc.Server // nil if PostgreSQL is not installed

	errInjected = errors.New("injected failure")
)

func TestMain(m *testing.M) {
	os.Unsetenv("TEST_DATABASE_URL") // never use a server that the tests did not start
	if _, err := pgproc.Find(); err == nil {
		server = must(pgproc.Start(context.Background()))
		defer server.Close()
		os.Setenv("TEST_DATABASE_URL", server.DSN("postgres"))
	}
	m.Run()
}

// must returns value, or panics if the step of a test's setup that produced it has failed.
func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// An operation is the work of a handler, which responds with 500 if it fails, and otherwise with 201.
type operation func(context.Context) error

// thenFail returns an operation that fails after op.
func thenFail(op operation) operation {
	return func(ctx context.Context) error { return errors.Join(op(ctx), errInjected) }
}

// A shop is a service with a database of its own.
type shop struct {
	t     *testing.T
	dsn   string
	db    *sql.DB
	pool  *pgxpool.Pool      // nil unless the shop is from newPgxShop
	guard *idempotency.Guard // nil if the routes are unguarded
}

func newShop(t *testing.T) *shop {
	pgproc.Require(t)
	db := newDatabase(t, schema)
	db.SetMaxOpenConns(4)
	var name string
	if err := db.QueryRow("SELECT current_database()").Scan(&name); err != nil {
		t.Fatal(err)
	}
	return &shop{t: t, dsn: server.DSN(name), db: db, guard: must(pgstore.NewTxGuard(t.Context(), db, pgstore.TxConfig{}))}
}

func newPgxShop(t *testing.T) *shop {
	s := newShop(t)
	s.pool = must(pgxpool.New(t.Context(), s.dsn))
	t.Cleanup(s.pool.Close)
	s.guard = must(pgstore.NewTxGuardPgx(t.Context(), s.pool, pgstore.TxConfig{}))
	return s
}

// unguarded returns the same shop without its guard.
func (s shop) unguarded() *shop {
	s.guard = nil
	return &s
}

// A reply is what a client received. Its status is zero if the connection broke.
type reply struct {
	status   int
	body     string
	replayed bool
}

// send sends one request to a new server for op, and waits until the handler has returned.
func (s *shop) send(method, key string, op operation) reply {
	var handler http.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := op(r.Context()); err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		w.WriteHeader(http.StatusCreated)
		io.WriteString(w, rand.Text())
	})
	if s.guard != nil {
		config := httpguard.IdempotentConfig{Principal: func(*http.Request) string { return "alice" }, Wait: time.Minute}
		handler = must(httpguard.Idempotent(s.guard, config))(handler)
	}
	web := httptest.NewUnstartedServer(handler)
	var panics strings.Builder
	web.Config.ErrorLog = log.New(&panics, "", 0)
	web.Start()
	defer web.Close()

	r := must(http.NewRequest(method, web.URL+"/orders", nil))
	r.Header.Set("Idempotency-Key", key)
	response, err := web.Client().Do(r)
	if err != nil {
		web.Close() // waits for the log
		return reply{body: fmt.Sprintln(err, &panics)}
	}
	defer response.Body.Close()
	return reply{response.StatusCode, string(must(io.ReadAll(response.Body))), response.Header.Get("Idempotent-Replayed") == "true"}
}

// post sends a POST, and checks the status of the reply.
func (s *shop) post(key string, op operation, want int) reply {
	s.t.Helper()
	got := s.send("POST", key, op)
	if got.status != want {
		s.t.Errorf("key %s: got %+v, want status %d", key, got, want)
	}
	return got
}

// postLateFailure sends a POST that gets a 500, and checks that op had succeeded before.
func (s *shop) postLateFailure(key string, op operation) {
	s.t.Helper()
	if got := s.post(key, thenFail(op), 500); strings.TrimSpace(got.body) != errInjected.Error() {
		s.t.Errorf("key %s: got %q, want only the injected failure", key, got.body)
	}
}

// checkRows checks the number of committed rows in each table.
func (s *shop) checkRows(want int, tables ...string) {
	s.t.Helper()
	for _, table := range tables {
		var got int
		err := s.db.QueryRow("SELECT count(*) FROM " + table).Scan(&got)
		if err != nil || got != want {
			s.t.Errorf("%s has %d rows (error %v), want %d", table, got, err, want)
		}
	}
}

// checkJoins checks that op, which adds a row to each table, commits and rolls back with the
// guard, and also works without it.
func (s *shop) checkJoins(op operation, tables ...string) {
	s.t.Helper()
	s.postLateFailure("order", op)
	s.checkRows(0, tables...)
	first := s.post("order", op, 201)
	s.checkRows(1, tables...)
	if again := s.post("order", op, 201); !again.replayed || again.body != first.body {
		s.t.Errorf("the retry got %+v, want a replay of %+v", again, first)
	}
	s.checkRows(1, tables...)

	const clients = 6 // of each kind; more than the pool has connections
	var all sync.WaitGroup
	for i := range clients {
		all.Go(func() { s.postLateFailure(fmt.Sprint("failed-", i), op) })
		all.Go(func() { s.unguarded().post("ignored", op, 201) })
		for range 2 {
			all.Go(func() { s.post(fmt.Sprint("duplicated-", i), op, 201) })
		}
	}
	all.Wait()
	s.checkRows(1+2*clients, tables...)
}

// checkOrdersTwice checks that op writes outside the guard's transaction, without any error.
func (s *shop) checkOrdersTwice(op operation) {
	s.t.Helper()
	s.postLateFailure("order", op)
	s.post("order", op, 201)
	s.checkRows(2, "orders")
}

// expectError returns nil only if err matches want.
func expectError(err, want error) error {
	if !errors.Is(err, want) {
		return fmt.Errorf("got error %v, want %v", err, want)
	}
	return nil
}

// sqlState returns the server's code for err, or "".
func sqlState(err error) string {
	if refusal, ok := errors.AsType[*pgconn.PgError](err); ok {
		return refusal.Code
	}
	return ""
}
