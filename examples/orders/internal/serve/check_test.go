package serve

import (
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/examples/orders/internal/local"
	"github.com/quorumlock/quorumlock/examples/orders/shop"
)

// The periodic check reads totals instead of the journal. It must still find
// every edit that makes the stock differ from the journal, however old the entry.
func TestCheckFindsStockThatDiffersFromJournal(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	dsn := server.DSN(newDatabase(t))
	db := connect(t, dsn)
	execute(t, db, shop.Statement("schema"))
	s := &shop.Shop{Config: shop.Config{DB: db}}
	const (
		bypassTriggers = "SET LOCAL session_replication_role = replica;"
		downgrade      = "DROP TABLE journal_totals; DROP FUNCTION update_journal_totals CASCADE;"
	)
	for _, c := range []struct {
		name, edit     string
		periodic, full int // expected violations
	}{
		{"no edit", "", 0, 0},
		{"stock edited", "UPDATE product_stock SET available = 7 WHERE product_id = 42", 1, 1},
		{"entry added", "INSERT INTO stock_journal (entry_id, product_id, change) VALUES ('x', 42, 2)", 1, 1},
		{"entry edited", "UPDATE stock_journal SET change = 7 WHERE product_id = 42", 1, 1},
		{"entry moved", "UPDATE stock_journal SET product_id = 43", 2, 2},
		{"entry deleted", "DELETE FROM stock_journal WHERE product_id = 42", 1, 1},
		{"journal truncated", "TRUNCATE stock_journal", 2, 2},
		{"product without entries", "INSERT INTO product_stock (product_id, available, price_cents) VALUES (44, 1, 1)", 1, 1},
		{"both edited", "UPDATE stock_journal SET change = 7; UPDATE product_stock SET available = 7", 0, 0},
		{"total edited", "UPDATE journal_totals SET total = 7", 0, 0},
		{"triggers bypassed", bypassTriggers + "UPDATE stock_journal SET change = 7", 0, 2},
		{"edit before migration", downgrade + "UPDATE product_stock SET available = 0 WHERE product_id = 42;" + shop.Statement("schema"), 1, 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			execute(t, db, "DELETE FROM product_stock; DELETE FROM stock_journal; DELETE FROM journal_totals")
			for _, product := range []int64{42, 43} {
				if err := local.Stock(t.Context(), dsn, product, 5, 1999); err != nil {
					t.Fatal(err)
				}
			}
			execute(t, db, "UPDATE stock_journal SET at = now() - interval '1 year';"+c.edit)
			for since, want := range map[time.Time]int{time.Now().AddDate(0, 0, -1): c.periodic, {}: c.full} {
				if found, err := s.Check(t.Context(), since); err != nil || len(found) != want {
					t.Errorf("Check(%v) = %v, %v; want %d violations", since, found, err, want)
				}
			}
		})
	}
}

func TestCheckFindsInconsistentOrders(t *testing.T) {
	db := connect(t, server.DSN(newDatabase(t)))
	execute(t, db, shop.Statement("schema")+`
		INSERT INTO orders (order_id, user_id, product_id, quantity, address_version, request_fingerprint, amount_cents, status)
		SELECT id, id, 42, 1, '', '', 1999, status FROM (VALUES
			('order_without_stock', 'CREATED'), ('paid_without_payment', 'PAID'), ('charged_but_cancelled', 'CANCELLED'),
			('paid', 'PAID'), ('declined', 'CANCELLED')
		) AS v (id, status);
		INSERT INTO stock_journal (entry_id, product_id, change) SELECT order_id || ':stock', 42, -1 FROM orders WHERE status <> 'CREATED';
		INSERT INTO payments (payment_request_id, order_id, amount_cents, transaction)
		VALUES ('1', 'charged_but_cancelled', 1999, 't1'), ('2', 'paid', 1999, 't2'), ('3', 'declined', 1999, NULL)`)
	s := &shop.Shop{Config: shop.Config{DB: db}}
	found, err := s.Check(t.Context(), time.Now().AddDate(0, 0, -1))
	if err != nil || len(found) != 3 {
		t.Fatalf("got %v, %v; want 3 violations", found, err)
	}
	for _, v := range found {
		if v.Invariant != v.What { // each order is named after its violation
			t.Errorf("order %s reported as %s", v.What, v.Invariant)
		}
	}
}
