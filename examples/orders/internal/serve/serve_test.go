package serve

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/quorumlock/quorumlock/examples/orders/internal/local"
	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/internal/harness/poll"
)

const showTimeouts = `SELECT concat_ws(' ', current_setting('statement_timeout'), current_setting('lock_timeout'),
	current_setting('idle_in_transaction_session_timeout'))`

var someKey = idempotency.Key{Operation: "orders", Principal: "u1001", Value: "req-001"}

func TestShopWorksBehindPgBouncer(t *testing.T) {
	name := newDatabase(t)
	dsn, direct := pooledDSN(t, name), connect(t, server.DSN(name))
	all := startInstances(t, 3, dsn, "-records", "postgres", "-lease", "2s")
	if err := local.Stock(t.Context(), dsn, 42, 200, 1999); err != nil {
		t.Fatal(err)
	}
	for n, body := range []string{
		`{"productId":42,"quantity":1}`,
		`{"productId":42,"quantity":2,"couponId":"it's $1"}`,
		`{"productId":42,"quantity":100}`, // the provider declines this amount
	} {
		key := fmt.Sprint("req-", n)
		first := all[n].order(t, key, body)
		for _, i := range all {
			if again := i.order(t, key, body); again != first {
				t.Errorf("retry of %s = %s, want %s", key, again, first)
			}
		}
	}
	poll.Until(t, "two orders are shipped and one is canceled", func() bool {
		return query(t, direct, `SELECT (SELECT count(*) FROM parcels) = 2 AND
			(SELECT string_agg(status, ' ' ORDER BY order_id) FROM orders) = 'PAID PAID CANCELLED'`) == "true"
	})
	for path, want := range map[string]string{
		"/stock/42":         `"available":197`,
		"/orders?key=req-1": `"status":"PAID"`,
		"/readyz":           "ready",
	} {
		if status, body := all[0].send(t, "GET", path, "", ""); status != 200 || !strings.Contains(body, want) {
			t.Errorf("GET %s = %d %s, want 200 with %s", path, status, body, want)
		}
	}
	poll.Until(t, "the invariants have been checked", func() bool {
		_, metrics := all[0].send(t, "GET", "/metrics", "", "")
		return strings.Contains(metrics, `orders_invariant_violations{invariant="stock_adrift"} 0`)
	})
	if got := query(t, direct, "SELECT count(*) FROM idempotency_record WHERE state = 'SUCCESS'"); got != "3" {
		t.Errorf("%s completed idempotency records, want 3", got)
	}
}

func TestTimeoutsApplyOnlyToShop(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	for _, route := range []string{"direct", "PgBouncer"} {
		t.Run(route, func(t *testing.T) {
			name := newDatabase(t)
			dsn := server.DSN(name)
			direct := connect(t, dsn)
			if route == "PgBouncer" {
				dsn = pooledDSN(t, name)
			}
			i := startInstances(t, 1, dsn+" lock_timeout=200ms", "-records", "postgres")[0]
			db := i.config.DB

			tx := begin(t, db)
			for what, s := range map[string]session{"outside": db, "inside": tx} {
				if got, want := query(t, s, showTimeouts), "5s 200ms 10s"; got != want {
					t.Errorf("timeouts %s a transaction = %s, want %s", what, got, want)
				}
			}
			if err := tx.Commit(); err != nil {
				t.Fatal(err)
			}

			blocker := begin(t, direct)
			execute(t, blocker, "LOCK orders, idempotency_record")
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			_, err := db.ExecContext(ctx, "DELETE FROM orders")
			wantState(t, "statement without arguments", err, lockNotAvailable)
			_, err = db.ExecContext(ctx, "DELETE FROM orders WHERE order_id = $1", "o1")
			wantState(t, "statement with arguments", err, lockNotAvailable)
			_, err = i.config.Records.Get(ctx, someKey)
			wantState(t, "idempotency store", err, lockNotAvailable)
			if status, body := i.send(t, "POST", "/orders", "", `{"productId":42,"quantity":1}`); !strings.Contains(body, "database-unavailable") {
				t.Errorf("order while the table is locked = %d %s, want database-unavailable", status, body)
			}
			blocker.Rollback()

			// Each open transaction occupies another server connection, so
			// these include the ones that the shop has used.
			other := connect(t, dsn)
			for range 15 {
				if got := query(t, begin(t, other), showTimeouts); got != "0 0 0" {
					t.Fatalf("another client has the timeouts %s", got)
				}
			}
		})
	}
}

// lockNotAvailable is the SQLSTATE of a lock timeout.
const lockNotAvailable = "55P03"

func wantState(t *testing.T, what string, err error, state string) {
	t.Helper()
	if e, ok := errors.AsType[*pgconn.PgError](err); !ok || e.Code != state {
		t.Errorf("%s: got %v, want SQLSTATE %s", what, err, state)
	}
}

// A restart must not wait for open transactions or need more than the
// privileges to read and write rows.
func TestRestartNeedsNoTableLocksOrOwnership(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	name := newDatabase(t)
	dsn := server.DSN(name)
	owner := connect(t, dsn)
	t.Run("first start", func(t *testing.T) { startInstances(t, 1, dsn, "-records", "postgres") })
	execute(t, owner, fmt.Sprintf(`CREATE ROLE %[1]s LOGIN;
		REVOKE CREATE ON SCHEMA public FROM PUBLIC;
		GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA public TO %[1]s;
		GRANT USAGE ON order_number TO %[1]s`, name))
	tables := query(t, owner, "SELECT string_agg(tablename, ', ') FROM pg_tables WHERE schemaname = 'public'")
	blocker := begin(t, owner)
	execute(t, blocker, "LOCK "+tables)
	i := startInstances(t, 1, dsn+" user="+name, "-records", "postgres")[0]
	blocker.Rollback()
	if err := local.Stock(t.Context(), dsn, 42, 1, 1999); err != nil {
		t.Fatal(err)
	}
	i.order(t, "req-001", `{"productId":42,"quantity":1}`)
}

func TestRecordPoolKeepsIdleConnections(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	dsn := server.DSN(newDatabase(t))
	i, db := startInstances(t, 1, dsn+" statement_timeout=0 lock_timeout=0", "-records", "postgres")[0], connect(t, dsn)
	// burst blocks five reads at once, and returns the sessions that ran them.
	burst := func() (pids string) {
		blocker := begin(t, db)
		execute(t, blocker, "LOCK idempotency_record")
		var reads sync.WaitGroup
		defer reads.Wait()
		defer blocker.Rollback()
		for range 5 {
			reads.Go(func() { i.config.Records.Get(t.Context(), someKey) })
		}
		poll.Until(t, "five sessions are blocked", func() bool {
			pids = query(t, db, `SELECT coalesce(string_agg(pid::text, ' ' ORDER BY pid), '') FROM pg_locks
				WHERE relation = 'idempotency_record'::regclass AND NOT granted`)
			return len(strings.Fields(pids)) == 5
		})
		return pids
	}
	if first, second := burst(), burst(); first != second {
		t.Errorf("the second burst used the sessions %s, want %s again", second, first)
	}
}

func TestMetricsReportRoute(t *testing.T) {
	i := startInstances(t, 1, server.DSN(newDatabase(t)))[0]
	i.send(t, "GET", "/stock/42", "", "")
	i.send(t, "POST", "/orders/o1/cancel", "", "")
	i.send(t, "POST", "/orders", "", "{}")
	i.send(t, "GET", "/nothing", "", "")
	_, metrics := i.send(t, "GET", "/metrics", "", "")
	for route, want := range map[string]bool{
		"/stock/{id}": true, "/orders/{id}/cancel": true, "/orders": true, "/": false, "/nothing": false,
	} {
		if got := strings.Contains(metrics, fmt.Sprintf("http_route=%q", route)); got != want {
			t.Errorf("metrics contain the route %s: got %t, want %t", route, got, want)
		}
	}
}

func TestErrorNamesControlCharacters(t *testing.T) {
	i := startInstances(t, 1, server.DSN(newDatabase(t)))[0]
	for _, field := range []string{"couponId", "addressVersion"} {
		status, body := i.send(t, "POST", "/orders", "", fmt.Sprintf(`{"productId":42,"quantity":1,%q:"a\tb"}`, field))
		if status != 400 || !strings.Contains(body, field) || !strings.Contains(body, "control character") {
			t.Errorf("tab in %s: got %d %s, want 400 and the cause", field, status, body)
		}
	}
}
