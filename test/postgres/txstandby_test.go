package postgres

import (
	"context"
	"crypto/rand"
	"database/sql"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/idempotency/pgstore"
	"github.com/quorumlock/quorumlock/internal/harness/pgproc"
	"github.com/quorumlock/quorumlock/internal/harness/poll"
	"github.com/quorumlock/quorumlock/redlock"
)

// A primary is a server whose commits wait for a synchronous standby. At first it has none.
type primary struct {
	*pgproc.Server
	db *sql.DB
}

func startPrimary(t *testing.T) *primary {
	t.Helper()
	pgproc.Require(t)
	server, err := pgproc.Start(patience(t))
	must(t, err)
	t.Cleanup(func() { server.Close() })
	p := &primary{server, openLocal(t, server, "public")}
	must(t, execute(t, p.db, "ALTER SYSTEM SET synchronous_standby_names = '*'"))
	must(t, p.Restart(patience(t))) // a reload reaches the server's processes at different times
	return p
}

// openLocal returns a pool that never waits for a standby, and survives a restart.
func openLocal(t *testing.T, server *pgproc.Server, schema string) *sql.DB {
	t.Helper()
	db, err := sql.Open("pgx", server.DSN("postgres")+" synchronous_commit=local search_path="+schema)
	must(t, err)
	db.SetMaxIdleConns(0)
	t.Cleanup(func() { db.Close() })
	return db
}

// newShop also creates the guard's table, which would otherwise need the standby.
func (p *primary) newShop(t *testing.T, d txDriver) *shop {
	t.Helper()
	s := &shop{driver: d, dsn: p.DSN("postgres"), db: openLocal(t, p.Server, d.name), schema: d.name}
	must(t, execute(t, s.db, "CREATE SCHEMA "+s.schema+"; CREATE TABLE orders (id serial, key text);"+s.store(t).Schema()))
	return s
}

func (p *primary) forEachShop(t *testing.T, test func(*testing.T, *shop)) {
	for _, d := range chooseDrivers(t, directDrivers) {
		t.Run(d.name, func(t *testing.T) { test(t, p.newShop(t, d)) })
	}
}

const waitingCommits = " FROM pg_stat_activity WHERE wait_event = 'SyncRep'"

// postAndStall sends n requests, and returns once they all wait for the standby.
func (p *primary) postAndStall(t *testing.T, h http.Handler, key string, n int) <-chan *httptest.ResponseRecorder {
	t.Helper()
	responses := make(chan *httptest.ResponseRecorder, n)
	for range n {
		go func() { responses <- post(h, key) }()
	}
	poll.UntilWithBackoff(t, "commits wait for the standby", func() bool {
		if len(responses) > 0 {
			w := <-responses
			t.Fatalf("got %d %s without waiting for the standby", w.Code, w.Body)
		}
		return queryInt(t, p.db, "SELECT count(*)"+waitingCommits) == int64(n)
	})
	return responses
}

// cutCommits closes the connections that wait for the standby, which makes their writes visible.
func (p *primary) cutCommits(t *testing.T) {
	t.Helper()
	must(t, execute(t, p.db, "SELECT pg_terminate_backend(pid)"+waitingCommits))
	until(t, patience(t), p.db, "SELECT NOT EXISTS (SELECT FROM pg_locks WHERE locktype IN ('transactionid', 'advisory'))")
}

// postAndCut checks that a request waits for the standby, and fails when that wait is cut short.
func (p *primary) postAndCut(t *testing.T, h http.Handler, key string) {
	t.Helper()
	response := p.postAndStall(t, h, key, 1)
	p.cutCommits(t)
	wantResponse(t, <-response, 503, "may have been processed")
}

// checkout returns a guarded handler for orders with or without a key, on a pool of its own.
func (s *shop) checkout(t *testing.T, conns int, c pgstore.TxConfig) http.Handler {
	return protect(t, s.guard(t, conns, c), httpguard.IdempotentConfig{KeylessWindow: time.Hour}, s.createOrder)
}

func TestReplayWhileStandbyIsDown(t *testing.T) {
	p := startPrimary(t)
	p.forEachShop(t, func(t *testing.T, s *shop) {
		h := s.checkout(t, 1, pgstore.TxConfig{})
		p.postAndCut(t, h, "k")
		t.Run("waits with a key", func(t *testing.T) { p.postAndCut(t, h, "k") })
		t.Run("succeeds without a key", func(t *testing.T) {
			p.postAndCut(t, h, "")
			wantResponse(t, post(h, ""), 201, "")
			s.wantOrders(t, "", 1)
		})
		t.Run("succeeds after a rejection", func(t *testing.T) {
			h := protect(t, s.guard(t, 1, pgstore.TxConfig{}), httpguard.IdempotentConfig{}, http.NotFound)
			p.postAndCut(t, h, "rejected")
			wantResponse(t, post(h, "rejected"), 404, "")
		})
		t.Run("succeeds with a store", func(t *testing.T) {
			_, store := openStore(t, s.schema+".idempotency_record", "pgx", s.dsn)
			h := protect(t, guard(t, store, idempotency.Config{}), httpguard.IdempotentConfig{}, http.NotFound)
			wantResponse(t, post(h, "k"), 201, "")
		})
		t.Run("succeeds if the handler commits locally", func(t *testing.T) {
			h := protect(t, s.guard(t, 1, pgstore.TxConfig{}), httpguard.IdempotentConfig{}, func(w http.ResponseWriter, r *http.Request) {
				must(t, txExec(r.Context(), "SET LOCAL synchronous_commit = local"))
				s.createOrder(w, r)
			})
			wantResponse(t, post(h, "handler"), 201, "")
			wantResponse(t, post(h, "handler"), 201, "")
			s.wantOrders(t, "handler", 1)
		})
		t.Run("succeeds if the connection commits locally", func(t *testing.T) {
			s.dsn += " synchronous_commit=local"
			h := s.checkout(t, 1, pgstore.TxConfig{})
			wantResponse(t, post(h, "k"), 201, "")
			wantResponse(t, post(h, "operator"), 201, "")
		})
		s.wantOrders(t, "k", 1)
	})
}

func TestReplaysDuringLongOutage(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	p := startPrimary(t)
	p.forEachShop(t, func(t *testing.T, s *shop) {
		pool := s.pool(t, 2)
		g := s.guardOn(t, pool, pgstore.TxConfig{})
		h := protect(t, g, httpguard.IdempotentConfig{}, s.createOrder)
		for range 3 { // the outage outlasts the retention
			p.postAndCut(t, h, "k")
			must(t, g.Wait(t.Context()))
			must(t, execute(t, s.db, "UPDATE idempotency_record SET expires_at = expires_at - interval '20 hours'"))
		}
		s.wantOrders(t, "k", 1)

		waiting := p.postAndStall(t, h, "k", 1)
		for range 2 { // the first finds that the standby has stalled
			wantResponse(t, post(h, "k"), 503, "may have been processed")
		}
		must(t, pool.exec(t.Context(), "SET synchronous_commit = local")) // on the only free connection
		wantResponse(t, post(h, "k"), 201, "")
		wantResponse(t, post(h, "local"), 201, "")
		p.cutCommits(t)
		wantResponse(t, <-waiting, 503, "may have been processed")
	})
}

func TestReplayedOrderSurvivesFailover(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	p := startPrimary(t)
	p.forEachShop(t, func(t *testing.T, s *shop) {
		standby, err := p.Standby(patience(t))
		must(t, err)
		t.Cleanup(func() { standby.Close() })
		copied := &shop{driver: s.driver, dsn: standby.DSN("postgres") + " synchronous_commit=local", db: openLocal(t, standby, s.schema), schema: s.schema}
		must(t, execute(t, copied.db, "ALTER SYSTEM SET primary_conninfo = ''"))
		must(t, standby.Restart(patience(t)))

		first := p.postAndStall(t, s.checkout(t, 1, pgstore.TxConfig{}), "k", 1)
		must(t, p.Restart(patience(t)))
		wantResponse(t, <-first, 503, "may have been processed")
		s.wantOrders(t, "k", 1)
		copied.wantOrders(t, "k", 0)

		const duplicates = 12
		retries := p.postAndStall(t, s.checkout(t, 2*duplicates+1, pgstore.TxConfig{Isolation: sql.LevelSerializable}), "k", duplicates)
		must(t, execute(t, copied.db, "ALTER SYSTEM SET primary_conninfo = '"+s.dsn+"'"))
		must(t, standby.Restart(patience(t)))
		for range duplicates {
			wantResponse(t, <-retries, 201, "")
		}

		must(t, execute(t, copied.db, "SELECT pg_promote()"))
		copied.wantOrders(t, "k", 1)
		wantResponse(t, post(copied.checkout(t, 1, pgstore.TxConfig{}), "k"), 201, "")
		copied.wantOrders(t, "k", 1)
	})
}

func TestWaitForStandbyEndsAtStoreTimeout(t *testing.T) {
	if testing.Short() {
		t.Skip("depends on timing: needs each claim to end within two seconds")
	}
	startPrimary(t).forEachShop(t, func(t *testing.T, s *shop) {
		g, locker := s.guard(t, 1, pgstore.TxConfig{StoreTimeout: 2 * time.Second}), patientLocker(t)
		_, info, err := g.Do(t.Context(), requestFor("k"), func(ctx context.Context, ex *idempotency.Execution) (idempotency.Result, error) {
			_, err := pgstore.Hold(ctx, locker, "stock:42")
			must(t, err)
			pgstore.AfterCommit(ctx, func(context.Context) { t.Error("AfterCommit ran without the standby") })
			return s.place(ctx, ex)
		})
		wantUnknownCommit(t, info, err)
		must(t, locker.Do(patience(t), "stock:42", func(context.Context, *redlock.Lease) error {
			s.wantOrders(t, "k", 1) // visible only because the commit was canceled
			return nil
		}))
		_, err = s.do(t, g, "k")
		wantErr(t, "replay", err, idempotency.ErrStoreUnavailable)
		wantErrText(t, err, "standby did not confirm")
	})
}

// The guard allows a late reply only 50 ms, so a busy machine may need several tries.
func TestLibPQConfirmsLateCommitUnlessMarked(t *testing.T) {
	if testing.Short() {
		t.Skip("depends on timing")
	}
	config := pgstore.TxConfig{StoreTimeout: time.Second}
	wantSuccess := func(t *testing.T, try func() *httptest.ResponseRecorder) {
		t.Helper()
		for range 10 {
			if try().Code == http.StatusCreated {
				return
			}
		}
		t.Error("no late commit was confirmed")
	}
	t.Run("no standby", func(t *testing.T) {
		s := newShop(t, directDrivers[1])
		s.dsn += " synchronous_commit=on"
		s.atCommit(t, "PERFORM pg_sleep(60); EXCEPTION WHEN query_canceled THEN RETURN NULL")
		h := s.checkout(t, 1, config)
		wantSuccess(t, func() *httptest.ResponseRecorder { return post(h, rand.Text()) })
	})
	t.Run("no key", func(t *testing.T) {
		s := startPrimary(t).newShop(t, directDrivers[1])
		for _, window := range []time.Duration{0, time.Hour} {
			h := protect(t, s.guard(t, 1, config), httpguard.IdempotentConfig{KeylessWindow: window}, s.createOrder)
			wantSuccess(t, func() *httptest.ResponseRecorder {
				w := httptest.NewRecorder()
				h.ServeHTTP(w, httptest.NewRequest("POST", "/orders/"+rand.Text(), nil))
				return w
			})
		}
	})
}

func TestReplayWithoutStandbyLocksNothing(t *testing.T) {
	forEachShop(t, directDrivers, func(t *testing.T, s *shop) {
		p := newProxy(t, s.dsn+" synchronous_commit=on")
		s.dsn = p.dsn
		g := s.guard(t, 1, pgstore.TxConfig{})
		s.mustDo(t, g, "k")
		must(t, g.Wait(t.Context()))
		p.intercept(func(m message) bool {
			if strings.Contains(m.body, "FOR KEY SHARE") {
				t.Error("the replay tried to wait for a standby")
			}
			return true
		})
		s.mustDo(t, g, "k")
	})
}

func TestRoleThatCannotMarkRecordsStillPlacesOrders(t *testing.T) {
	forEachShop(t, directDrivers, func(t *testing.T, s *shop) {
		must(t, execute(t, s.db, s.store(t).Schema()+strings.ReplaceAll(`
			CREATE ROLE shop LOGIN;
			GRANT USAGE ON SCHEMA shop TO shop;
			GRANT ALL ON orders, orders_id_seq TO shop;
			GRANT SELECT, INSERT, DELETE, UPDATE (response, lease_until, expires_at) ON idempotency_record TO shop`, "shop", s.schema)))
		s.dsn += " user=" + s.schema
		g := s.guard(t, 1, pgstore.TxConfig{})
		s.mustDo(t, g, "k")
		s.mustDo(t, g, "k")
		s.wantOrders(t, "k", 1)
	})
}
