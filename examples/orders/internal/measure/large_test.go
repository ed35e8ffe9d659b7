package measure

import (
	"database/sql"
	"encoding/json"
	"slices"
	"testing"
	"time"

	_ "github.com/jackc/pgx/v5/stdlib" // registers the pgx driver

	"github.com/quorumlock/quorumlock/examples/orders/shop"
	"github.com/quorumlock/quorumlock/internal/harness/pgproc"
)

const manyOrders = `
SET session_replication_role = replica; -- skips foreign key checks
INSERT INTO orders (user_id, product_id, quantity, address_version, idempotency_key, request_fingerprint, status, amount_cents, created_at, due_at)
	SELECT 'u' || n, 42, 1, '', 'req-001', '', 'PAID', 1999, now() - n * interval '1 h', NULL FROM generate_series(1, 50000) AS n;
INSERT INTO payments (payment_request_id, order_id, amount_cents, transaction) SELECT order_id || ':pay', order_id, 1999, 't' FROM orders;
RESET session_replication_role;
INSERT INTO stock_journal (entry_id, product_id, change) SELECT order_id || ':stock', 42, -1 FROM orders;
INSERT INTO stock_journal (entry_id, product_id, change) VALUES ('42:first', 42, 50000);
INSERT INTO product_stock (product_id, available, price_cents) SELECT n, 0, 1999 FROM generate_series(1, 5000) AS n;
ANALYZE;`

// A plan is a node in the output of EXPLAIN ANALYZE.
type plan struct {
	Table    string  `json:"Relation Name"`
	Rows     float64 `json:"Actual Rows"`
	Filtered float64 `json:"Rows Removed by Filter"`
	Loops    float64 `json:"Actual Loops"`
	Plans    []plan
}

// rowsRead returns the number of rows that p read from the given tables.
func (p plan) rowsRead(tables []string) (n float64) {
	if slices.Contains(tables, p.Table) {
		n = (p.Rows + p.Filtered) * p.Loops
	}
	for _, child := range p.Plans {
		n += child.rowsRead(tables)
	}
	return n
}

// Every instance runs these queries often, so their cost must not grow with the
// shop's history.
func TestFrequentQueriesReadFewRows(t *testing.T) {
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
	history := []string{"orders", "payments", "stock_journal"}
	for _, c := range []struct {
		name, query string
		args        []any
		tables      []string
	}{
		{"invariant check", shop.Statement("check"), []any{time.Now().AddDate(0, 0, -1)}, history},
		{"oldest payment", oldest, nil, history},
		{"stock", shop.Statement("stock-now"), []any{"", "42", ""}, []string{"product_stock"}},
	} {
		var text []byte
		if err := db.QueryRowContext(t.Context(), "EXPLAIN (ANALYZE, FORMAT JSON) "+c.query, c.args...).Scan(&text); err != nil {
			t.Fatal(err)
		}
		var explained [1]struct{ Plan plan }
		if err := json.Unmarshal(text, &explained); err != nil {
			t.Fatal(err)
		}
		if n := explained[0].Plan.rowsRead(c.tables); n > 500 {
			t.Errorf("%s read %.0f rows of %v, want at most 500:\n%s", c.name, n, c.tables, text)
		}
	}
}
