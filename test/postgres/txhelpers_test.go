package postgres

import (
	"context"
	"database/sql"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/idempotency/pgstore"
)

// A txDriver is one way to connect a transactional guard.
type txDriver struct {
	name    string // in database/sql, or "pgxpool"
	bouncer string // the setting for PgBouncer, or "" for a direct connection
}

var (
	directDrivers = []txDriver{{name: "pgx"}, {name: "postgres"}, {name: "pgxpool"}}
	allDrivers    = append([]txDriver{
		{"pgx", "default_query_exec_mode=exec"}, {"postgres", "binary_parameters=yes"}, {"pgxpool", "default_query_exec_mode=simple_protocol"},
	}, directDrivers...)
)

// chooseDrivers returns drivers or, with -short, one of them. The test's name selects it, so that
// the quick tests together still use them all.
func chooseDrivers(t *testing.T, drivers []txDriver) []txDriver {
	if testing.Short() {
		return drivers[len(t.Name())%len(drivers):][:1]
	}
	return drivers
}

// A txPool is a pool of either kind.
type txPool struct {
	db     *sql.DB
	native *pgxpool.Pool // if db is nil
}

func (d txDriver) open(ctx context.Context, dsn string, conns int) (p txPool, err error) {
	if d.name == "pgxpool" {
		p.native, err = pgxpool.New(ctx, fmt.Sprintf("%s pool_max_conns=%d", dsn, conns))
	} else {
		p.db, err = openPool(d.name, dsn, conns)
	}
	return p, err
}

func (p txPool) guard(ctx context.Context, c pgstore.TxConfig) (*idempotency.Guard, error) {
	if p.db != nil {
		return pgstore.NewTxGuard(ctx, p.db, c)
	}
	return pgstore.NewTxGuardPgx(ctx, p.native, c)
}

// exec executes a statement outside the guard's transaction.
func (p txPool) exec(ctx context.Context, statement string, args ...any) (err error) {
	if p.db != nil {
		_, err = p.db.ExecContext(ctx, statement, args...)
	} else {
		_, err = p.native.Exec(ctx, statement, args...)
	}
	return err
}

func (p txPool) close() {
	if p.db != nil {
		p.db.Close()
	} else {
		p.native.Close()
	}
}

// connect returns a guard on a new pool, and a function that closes the pool.
func (d txDriver) connect(ctx context.Context, dsn string, conns int, c pgstore.TxConfig) (*idempotency.Guard, func(), error) {
	pool, err := d.open(ctx, dsn, conns)
	if err != nil {
		return nil, func() {}, err
	}
	g, err := pool.guard(ctx, c)
	return g, pool.close, err
}

func openPool(driver, dsn string, conns int) (*sql.DB, error) {
	db, err := sql.Open(driver, dsn)
	if err == nil {
		db.SetMaxOpenConns(conns)
		db.SetMaxIdleConns(conns)
	}
	return db, err
}

// A shop is a schema with an orders table. The table has no unique key that could hide a
// duplicate.
type shop struct {
	driver txDriver
	dsn    string  // for guards
	db     *sql.DB // for the test's own queries
	schema string
}

func newShop(t testing.TB, d txDriver) *shop {
	t.Helper()
	db := database(t, "CREATE TABLE orders (id serial, key text)")
	s := &shop{driver: d, db: db, schema: currentSchema(t, db), dsn: server.DSN("postgres") + " synchronous_commit=off"}
	if d.bouncer != "" {
		s.dsn = pooler(t, "transaction").DSN("postgres") + " " + d.bouncer
	}
	return s
}

func forEachShop(t *testing.T, drivers []txDriver, test func(*testing.T, *shop)) {
	for _, d := range chooseDrivers(t, drivers) {
		name := d.name
		if d.bouncer != "" {
			name += " behind PgBouncer"
		}
		t.Run(name, func(t *testing.T) { test(t, newShop(t, d)) })
	}
}

// guard returns a transactional guard with a pool of its own.
func (s *shop) guard(t testing.TB, conns int, c pgstore.TxConfig) *idempotency.Guard {
	t.Helper()
	return s.guardOn(t, s.pool(t, conns), c)
}

func (s *shop) pool(t testing.TB, conns int) txPool {
	t.Helper()
	pool, err := s.driver.open(t.Context(), s.dsn, conns)
	must(t, err)
	t.Cleanup(pool.close)
	return pool
}

func (s *shop) guardOn(t testing.TB, pool txPool, c pgstore.TxConfig) *idempotency.Guard {
	t.Helper()
	c.Table = s.schema + ".idempotency_record"
	if c.StoreTimeout == 0 {
		c.StoreTimeout = waitTimeout
	}
	g, err := pool.guard(t.Context(), c)
	must(t, err)
	t.Cleanup(func() { must(t, g.Wait(patience(t))) })
	return g
}

// patience returns a context that ends after waitTimeout. It also works during cleanup.
func patience(t testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	t.Cleanup(cancel)
	return ctx
}

// txExec executes a statement in the guard's transaction, with either driver.
func txExec(ctx context.Context, statement string) (err error) {
	if tx := pgstore.Tx(ctx); tx != nil {
		_, err = tx.ExecContext(ctx, statement)
	} else {
		_, err = pgstore.TxPgx[pgx.Tx](ctx).Exec(ctx, statement)
	}
	return err
}

// txQueryRow is like txExec for a query.
func txQueryRow(ctx context.Context, query string, args ...any) pgx.Row {
	if tx := pgstore.Tx(ctx); tx != nil {
		return tx.QueryRowContext(ctx, query, args...)
	}
	return pgstore.TxPgx[pgx.Tx](ctx).QueryRow(ctx, query, args...)
}

func (s *shop) insertStatement() string {
	return "INSERT INTO " + s.schema + ".orders (key) VALUES ($1) RETURNING id::text"
}

// insert adds an order in the guard's transaction and returns its ID.
func (s *shop) insert(ctx context.Context, key string) (id string, err error) {
	err = txQueryRow(ctx, s.insertStatement(), key).Scan(&id)
	return id, err
}

// place is an operation that adds an order and responds with its ID.
func (s *shop) place(ctx context.Context, ex *idempotency.Execution) (idempotency.Result, error) {
	id, err := s.insert(ctx, ex.Key.Value)
	return idempotency.Result{Response: []byte(id)}, err
}

// createOrder is like place for HTTP.
func (s *shop) createOrder(w http.ResponseWriter, r *http.Request) {
	id, err := s.insert(r.Context(), r.Header.Get("Idempotency-Key"))
	respondWithOrder(w, id, err)
}

func respondWithOrder(w http.ResponseWriter, id string, err error) {
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	w.WriteHeader(http.StatusCreated)
	w.Write([]byte(id))
}

// orders returns the IDs of the committed orders with the given key.
func (s *shop) orders(t testing.TB, key string) []string {
	t.Helper()
	var ids sql.NullString
	must(t, s.db.QueryRowContext(t.Context(), "SELECT string_agg(id::text, ' ') FROM orders WHERE key = $1", key).Scan(&ids))
	return strings.Fields(ids.String)
}

func (s *shop) wantOrders(t *testing.T, key string, want int) {
	t.Helper()
	if got := s.orders(t, key); len(got) != want {
		t.Errorf("key %q has %d orders, want %d", key, len(got), want)
	}
}

// atCommit makes the commit of each order execute the given PL/pgSQL.
func (s *shop) atCommit(t *testing.T, statements string) {
	t.Helper()
	must(t, execute(t, s.db, "CREATE FUNCTION at_commit() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN "+statements+`; END $$;
		CREATE CONSTRAINT TRIGGER at_commit AFTER INSERT ON orders INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION at_commit()`))
}

// awaitNoTransaction waits until the server has ended every transaction that wrote an order or
// a record.
func (s *shop) awaitNoTransaction(t *testing.T) {
	t.Helper()
	until(t, patience(t), s.db, `SELECT NOT EXISTS (SELECT FROM pg_locks
		WHERE locktype = 'advisory' OR relation IN ('orders'::regclass, 'idempotency_record'::regclass))`)
}

// hold starts an operation that places an order and waits. The result lets it return, and
// returns the error of Do.
func (s *shop) hold(t *testing.T, g *idempotency.Guard, key string) (finish func() error) {
	t.Helper()
	held, release := context.WithCancel(t.Context())
	t.Cleanup(release)
	placed, done := make(chan struct{}), make(chan error, 1)
	go func() {
		_, _, err := g.Do(held, requestFor(key), func(ctx context.Context, ex *idempotency.Execution) (idempotency.Result, error) {
			result, err := s.place(ctx, ex)
			close(placed)
			<-held.Done()
			return result, err
		})
		done <- err
	}()
	select {
	case <-placed:
	case err := <-done:
		t.Fatalf("the operation did not run: %v", err)
	}
	return func() error {
		release()
		return <-done
	}
}

// do places an order with the given key.
func (s *shop) do(t *testing.T, g *idempotency.Guard, key string) (idempotency.Info, error) {
	_, info, err := g.Do(t.Context(), requestFor(key), s.place)
	return info, err
}

func (s *shop) mustDo(t *testing.T, g *idempotency.Guard, key string) idempotency.Info {
	t.Helper()
	info, err := s.do(t, g, key)
	must(t, err)
	return info
}

// expire ages a record beyond the default retention. It first waits for g, whose background work
// could otherwise delete the record.
func (s *shop) expire(t *testing.T, g *idempotency.Guard, key string) {
	t.Helper()
	must(t, g.Wait(t.Context()))
	must(t, elapse(s.db)(t.Context(), requestFor(key).Key, 25*time.Hour))
}

func requestFor(key string) idempotency.Request {
	r := orderRequest
	r.Key.Value = key
	return r
}

func oneUser(*http.Request) string { return order.Principal }

func protect(t testing.TB, g *idempotency.Guard, c httpguard.IdempotentConfig, h http.HandlerFunc) http.Handler {
	t.Helper()
	c.Principal = oneUser
	middleware, err := httpguard.Idempotent(g, c)
	must(t, err)
	return middleware(h)
}

// newPost returns a request with the given key, or without one if it is empty.
func newPost(key string) *http.Request {
	r := httptest.NewRequest("POST", "/orders", strings.NewReader("one book"))
	if key != "" {
		r.Header.Set("Idempotency-Key", key)
	}
	return r
}

func post(h http.Handler, key string) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	h.ServeHTTP(w, newPost(key))
	return w
}

func wantResponse(t *testing.T, w *httptest.ResponseRecorder, status int, text string) {
	t.Helper()
	if w.Code != status || !strings.Contains(w.Body.String(), text) {
		t.Errorf("got %d %.400s, want %d with %q", w.Code, w.Body, status, text)
	}
}

func wantErrText(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Errorf("got error %v, want one with %q", err, text)
	}
}
