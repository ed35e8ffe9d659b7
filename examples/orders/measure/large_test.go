package measure

import (
	"database/sql"
	"regexp"
	"strings"
	"testing"

	_ "github.com/jackc/pgx/v5/stdlib" // registers the pgx driver

	"github.com/quorumlock/quorumlock/examples/orders/shop"
	"github.com/quorumlock/quorumlock/internal/pgproc"
)

const manyOrders = `
SET session_replication_role = replica; -- skips foreign key checks
INSERT INTO orders (user_id, product_id, quantity, address_version, idempotency_key, request_fingerprint, status, amount_cents, created_at, due_at)
	SELECT 'u' || n, 42, 1, '', 'req-001', '', 'PAID', 1999, now() - n * interval '1 h', NULL FROM generate_series(1, 50000) AS n;
INSERT INTO payments (payment_request_id, order_id, amount_cents, transaction) SELECT order_id || ':pay', order_id, 1999, 't' FROM orders;
INSERT INTO stock_journal (entry_id, product_id, change, order_id) SELECT order_id || ':stock', 42, -1, order_id FROM orders;
ANALYZE;`

// Every instance runs these queries periodically, so they must not scan the
// whole orders or payments table.
func TestMonitoringQueriesUseIndexes(t *testing.T) {
	pgproc.Require(t)
	server, err := pgproc.Start(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()
	db, err := sql.Open("pgx", server.DSN("postgres"))
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	if _, err := db.ExecContext(t.Context(), shop.Statement("schema")+manyOrders); err != nil {
		t.Fatal(err)
	}
	for name, query := range map[string]string{
		"invariant check":      strings.ReplaceAll(shop.Statement("check"), "$1", "now() - interval '1 day'"),
		"oldest payment query": oldest,
	} {
		var plan string
		if err := db.QueryRowContext(t.Context(), "EXPLAIN (FORMAT JSON) "+query).Scan(&plan); err != nil {
			t.Fatal(err)
		}
		if regexp.MustCompile(`"Seq Scan",[^{}]*"Relation Name": "(orders|payments)"`).MatchString(plan) {
			t.Errorf("%s uses a sequential scan:\n%s", name, plan)
		}
	}
}
