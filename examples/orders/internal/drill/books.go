package drill

import (
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/examples/orders/internal/local"
	"github.com/quorumlock/quorumlock/examples/orders/shop"
)

func serveDoor(d *local.Door) (url string, end func()) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(err)
	server := &http.Server{Handler: d.Handler(), ReadHeaderTimeout: 5 * time.Second}
	go server.Serve(listener) // stopped by the returned function
	return "http://" + listener.Addr().String(), func() { server.Close() }
}

// halt checks that a manual stock edit halts that product until an operator
// resumes it, and that other products stay on sale.
func halt(s *stage) {
	s.stock(42, 5)
	s.stock(43, 5)
	all := s.three()
	s.exec("UPDATE product_stock SET available = 7 WHERE product_id = 42")
	found, err := s.violations() // the same check that instances run every 10s
	must(err)
	if len(found) != 1 || found[0].Invariant != "stock_adrift" || found[0].Product != 42 {
		failf("got violations %v, want stock_adrift for product 42", found)
	}
	two := strings.Replace(one, "42", "43", 1)
	refused := s.order(all[0], "u1001", "req-001", one)
	other, _ := s.orderUntilFinal(all, "u1001", "req-002", two)
	if refused.problem() != "product-halted" || other.status != 201 {
		failf("product 42: %d %s; product 43: %d %s", refused.status, refused.body, other.status, other.body)
	}
	s.exec("UPDATE product_stock SET available = 5 WHERE product_id = 42")
	if n := s.number("WITH r AS (UPDATE product_stock SET halted = '' WHERE product_id = 42 AND halted <> '' RETURNING 1) SELECT count(*) FROM r"); n != 1 {
		failf("product 42 was not halted")
	}
	again, _ := s.orderUntilFinal(all, "u1001", "req-001", one)
	if again.status != 201 {
		failf("order after resume: %d %s", again.status, again.body)
	}
	s.logf("%s: %s; product 42 was halted, 43 was not", found[0].Invariant, found[0].What)
	s.settled(2, 2)
}

// payments checks declined payments, cancellations, and duplicate or late
// payment confirmations.
func payments(s *stage) {
	s.stock(42, 200)
	all := s.three()
	// The price of 100 items exceeds the provider's limit.
	a, _ := s.orderUntilFinal(all, "u1001", "req-001", strings.Replace(one, `"quantity":1`, `"quantity":100`, 1))
	s.until("the declined order is canceled", func() bool {
		return s.number("SELECT count(*) FROM orders WHERE status = 'CANCELLED'") == 1
	})
	if a.status != 201 || s.number("SELECT available FROM product_stock") != 200 {
		failf("declined order: got status %d, want 201 and the stock restored", a.status)
	}
	s.logf("declined payment: order canceled and stock restored")
	refused := strings.TrimPrefix(a.header.Get("Location"), "/orders/")
	url := "http://" + all[0].Addr + a.header.Get("Location") + "/cancel"
	for range 2 {
		if c := s.ask("POST", url, "u1001", "", ""); c.status != 200 {
			failf("cancel an already canceled order: %d %s", c.status, c.body)
		}
	}
	if c := s.ask("POST", url, "u1002", "", ""); c.status != 404 {
		failf("cancel another user's order: %d %s", c.status, c.body)
	}
	a, _ = s.orderUntilFinal(all, "u1001", "req-002", one)
	s.settled(2, 1)
	if c := s.ask("POST", "http://"+all[0].Addr+a.header.Get("Location")+"/cancel", "u1001", "", ""); c.status != 409 || c.problem() != "too-late" {
		failf("cancel a paid order: %d %s", c.status, c.body)
	}
	s.logf("paid order: too late to cancel")
	s.exec("ALTER TABLE orders ALTER due_at SET DEFAULT NULL") // keeps the next order in CREATED
	b, _ := s.orderUntilFinal(all, "u1001", "req-003", one)
	url = "http://" + all[0].Addr + b.header.Get("Location") + "/cancel"
	s.exec("BEGIN; SELECT FROM product_stock FOR UPDATE")
	c := s.ask("POST", url, "u1001", "", "")
	s.exec("ROLLBACK")
	if c.status != 503 || c.problem() != "database-unavailable" {
		failf("cancel while the stock row is locked: %d %s", c.status, c.body)
	}
	if c := s.ask("POST", url, "u1001", "", ""); c.status != 200 || !strings.Contains(c.body, "CANCELLED") {
		failf("cancel after the stock row is unlocked: %d %s", c.status, c.body)
	}
	s.logf("stock row locked: cancel returned 503, and the retry succeeded")
	s.checkConsistency()
	yes := func(id string) int { // confirms a payment as a worker does
		s.exec(shop.Statement("paid"), id, "PAYING", "typed")
		return s.number("SELECT count(*) FROM payments WHERE order_id = $1 AND transaction = 'typed'", id)
	}
	if yes(strings.TrimPrefix(a.header.Get("Location"), "/orders/")) != 0 || yes(refused) != 1 {
		failf("a transaction ID was overwritten, or a late confirmation was not stored")
	}
	s.logf("a duplicate payment confirmation was ignored; a late one was stored")
}

// askedOnce kills an instance just after a charge by a provider without payment
// IDs. The order must become UNCLEAR and must not be charged again.
func askedOnce(s *stage) {
	s.stock(42, 5)
	s.flags = append(s.flags, "-partner-ids=false")
	dying := s.start("-at", "charged")
	s.orderWithRetry(dying, "u1001", "req-001", one)
	s.reached(dying)
	s.three()
	s.until("the order is UNCLEAR", func() bool {
		return s.number("SELECT count(*) FROM orders WHERE status = 'UNCLEAR'") == 1
	})
	if n := len(s.Partner.Charges()); n != 1 {
		failf("%d charges, want 1", n)
	}
	s.logf("no payment IDs: 1 charge, and the order is UNCLEAR until an operator resolves it")
	s.checkConsistency()
}
