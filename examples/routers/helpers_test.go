package routers

import (
	"context"
	"crypto/rand"
	"database/sql"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gin-gonic/gin"
	_ "github.com/jackc/pgx/v5/stdlib"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/idempotency/memstore"
	"github.com/quorumlock/quorumlock/idempotency/pgstore"
	"github.com/quorumlock/quorumlock/internal/harness/pgproc"
)

// never is a timeout that no test reaches.
const never = time.Hour

var postgres *pgproc.Server // nil until a test needs it

var openDatabase = sync.OnceValues(func() (db *sql.DB, err error) {
	postgres, err = pgproc.Start(context.Background())
	if err != nil {
		return nil, err
	}
	db, err = sql.Open("pgx", postgres.DSN("postgres"))
	if err != nil {
		return nil, err
	}
	_, err = db.Exec("CREATE TABLE purchase (service text)")
	return db, err
})

func TestMain(m *testing.M) {
	gin.SetMode(gin.ReleaseMode)
	m.Run()
	if postgres != nil {
		postgres.Close()
	}
}

// must returns value, or panics if the step of a test's setup that produced it has failed.
func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// A service holds a guard, and records what its handler and its logger did.
type service struct {
	t      *testing.T
	key    string             // unique to this service
	guard  *idempotency.Guard // nil if the service is unguarded
	store  *memstore.Store    // nil if the guard is transactional
	db     *sql.DB            // nil unless the guard is transactional
	window time.Duration      // the KeylessWindow of the recipes
	runs   atomic.Int64
	logged atomic.Value // the latest logEntry
}

// A logEntry is what a router's outermost middleware saw.
type logEntry struct {
	status   int
	failed   bool // there was an error
	restored bool // the router's writer and request were back in place
}

func newMemoryService(t *testing.T, cfg idempotency.Config) *service {
	store := memstore.New(clock.System{})
	cfg.Lease = never
	cfg.StoreTimeout = never / 2
	return &service{t: t, key: rand.Text(), store: store, guard: must(idempotency.New(store, cfg))}
}

func newTxService(t *testing.T) *service {
	pgproc.Require(t)
	db := must(openDatabase())
	guard := must(pgstore.NewTxGuard(t.Context(), db, pgstore.TxConfig{ExecTimeout: never}))
	return &service{t: t, key: rand.Text(), db: db, guard: guard}
}

// forEachGuard runs test with memstore and no Reconciler, and with the transactional guard.
func forEachGuard(t *testing.T, name string, test func(*testing.T, *service)) {
	t.Run(name+"/memstore", func(t *testing.T) { test(t, newMemoryService(t, idempotency.Config{ExecTimeout: never})) })
	t.Run(name+"/transaction", func(t *testing.T) { test(t, newTxService(t)) })
}

func (s *service) transactional() bool { return s.db != nil }

// middleware returns the library's middleware, without a recipe.
func (s *service) middleware() func(http.Handler) http.Handler {
	return must(httpguard.Idempotent(s.guard, httpguard.IdempotentConfig{Principal: alice}))
}

func alice(*http.Request) string { return "alice" }

// purchase is the effect of every handler. It returns the number of the run, starting at 1.
func (s *service) purchase(ctx context.Context) int64 {
	if tx := pgstore.Tx(ctx); tx != nil {
		if _, err := tx.ExecContext(ctx, "INSERT INTO purchase VALUES ($1)", s.key); err != nil {
			s.t.Error(err)
		}
	}
	return s.runs.Add(1)
}

// checkEffects checks the handler's runs and, with the transactional guard, the committed rows.
func (s *service) checkEffects(runs, rows int64) {
	s.t.Helper()
	if got := s.runs.Load(); got != runs {
		s.t.Errorf("the handler ran %d times, want %d", got, runs)
	}
	if !s.transactional() {
		return
	}
	var got int64
	if err := s.db.QueryRow("SELECT count(*) FROM purchase WHERE service = $1", s.key).Scan(&got); err != nil {
		s.t.Fatal(err)
	}
	if got != rows {
		s.t.Errorf("%d rows were committed, want %d", got, rows)
	}
}

func newServer(t *testing.T, h http.Handler) *httptest.Server {
	server := httptest.NewUnstartedServer(h)
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	t.Cleanup(server.Close)
	return server
}

func serveHTTP1(t *testing.T, h http.Handler) *httptest.Server {
	server := newServer(t, h)
	server.Start()
	return server
}

func serveHTTP2(t *testing.T, h http.Handler) *httptest.Server {
	server := newServer(t, h)
	server.EnableHTTP2 = true
	server.StartTLS()
	return server
}

// A reply is what a client received. Its status is zero if the connection broke.
type reply struct {
	status               int
	body, kind, location string
	replayed             bool
}

func (r reply) succeeded() bool { return r.status >= 200 && r.status < 400 }

func newOrder(key, body string) *http.Request {
	r := must(http.NewRequest("POST", "/orders", strings.NewReader(body)))
	r.Header = http.Header{"Idempotency-Key": {key}, "X-User": {"alice"}, "Content-Type": {"application/json"}}
	return r
}

// send sends r once to a new server for h, and waits until h has returned.
func send(t *testing.T, h http.Handler, r *http.Request) reply {
	server := serveHTTP1(t, h)
	defer server.Close()
	r.URL.Scheme = "http"
	r.URL.Host = server.Listener.Addr().String()
	response, err := server.Client().Transport.RoundTrip(r)
	if err != nil {
		return reply{body: err.Error()}
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil {
		return reply{body: err.Error()}
	}
	return reply{
		status: response.StatusCode, body: string(body),
		kind: response.Header.Get("Content-Type"), location: response.Header.Get("Location"),
		replayed: response.Header.Get("Idempotent-Replayed") == "true",
	}
}
