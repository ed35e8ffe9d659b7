package drill

import (
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/examples/orders/internal/local"
)

func (s *stage) three() []*local.Instance {
	return []*local.Instance{s.start(), s.start(), s.start()}
}

// hundred sends 100 identical requests concurrently and then retries them. All
// must eventually receive the same order.
func hundred(s *stage) {
	s.stock(42, 200)
	all := s.three()
	answers := together(100, func(n int) response { return s.order(all[n%3], "u1001", "req-001", one) })
	s.logf("initial responses: %s", tally(answers))
	bodies := map[string]bool{}
	for range answers {
		a, _ := s.orderUntilFinal(all, "u1001", "req-001", one)
		bodies[a.body] = true
	}
	for _, a := range answers {
		if a.status == 201 {
			bodies[a.body] = true
		} else if a.status != 202 && a.status != 503 {
			failf("unexpected response %d %s", a.status, a.body)
		}
	}
	if len(bodies) != 1 {
		failf("got %d distinct response bodies, want 1: %v", len(bodies), bodies)
	}
	s.settled(1, 1)
	s.logf("1 order, 1 charge, and every retry got the same bytes")
}

// otherQuantity checks that reusing a key with a different quantity returns
// 409.
func otherQuantity(s *stage) {
	s.stock(42, 200)
	all := s.three()
	s.orderUntilFinal(all, "u1001", "req-001", one)
	answers := together(100, func(n int) response {
		return s.orderWithRetry(all[n%3], "u1001", "req-001", strings.Replace(one, `"quantity":1`, `"quantity":2`, 1))
	})
	if got := tally(answers); got != "100 × 409 mismatch" {
		failf("got %s, want 100 × 409 mismatch", got)
	}
	s.logf("100 conflicts")
	s.settled(1, 1)
}

// recordLost checks that the orders table deduplicates retries after Redis
// loses the idempotency record.
func recordLost(s *stage) {
	s.strict()
	s.stock(42, 1)
	all := s.three()
	first, _ := s.orderUntilFinal(all, "u1001", "req-001", one)
	c := s.redis(s.Records.Addr().String())
	defer c.Close()
	if n, err := c.Del(s.ctx, "idem:orders:u1001:req-001").Result(); n != 1 || err != nil {
		failf("deleted %d records, want 1: %w", n, err)
	}
	other := s.orderWithRetry(all[0], "u1001", "req-001", strings.Replace(one, `"quantity":1`, `"quantity":2`, 1))
	if other.status != 409 || other.problem() != "mismatch" {
		failf("with another quantity: %d %s, want mismatch", other.status, other.body)
	}
	again, _ := s.orderUntilFinal(all, "u1001", "req-001", one)
	if again.status != 201 || again.body != first.body {
		failf("%d %s, want %s", again.status, again.body, first.body)
	}
	s.until("the database has caught the duplicate", func() bool { return s.count("placed", "duplicate") > 0 })
	s.logf("the unique constraint found the original order; a different quantity got 409")
	s.settled(1, 1)
}

// scenario simulates a user who clicks twice, 2s apart, while the load balancer
// times out and retries the first request.
func scenario(s *stage) {
	s.strict()
	s.stock(42, 1)
	slow := s.start("-at", "inserted", "-do", "wait", "-for", "2500ms")
	all := []*local.Instance{slow, s.start(), s.start()}
	door := &local.Door{Timeout: time.Second, Addrs: func() []string { return []string{all[2].Addr, all[0].Addr, all[1].Addr} }}
	url, closeDoor := serveDoor(door)
	defer closeDoor()
	click := func() (a response) {
		s.until("the load balancer returns a status below 500", func() bool {
			a = s.ask("POST", url+"/orders", "u1001", "req-001", one)
			return a.status < 500
		})
		return a
	}
	first := s.async(click)
	s.reached(slow)
	s.pause(2 * time.Second)
	second := s.async(click)
	a, b := <-first, <-second
	final, _ := s.orderUntilFinal(all, "u1001", "req-001", one)
	for _, each := range []response{a, b} {
		if each.status != 202 && each.body != final.body {
			failf("a click got %d %s, want 202 or %s", each.status, each.body, final.body)
		}
	}
	if final.status != 201 || s.number("SELECT available FROM product_stock") != 0 {
		failf("%d %s", final.status, final.body)
	}
	s.logf("the clicks got %s; a retry returned %s", tally([]response{a, b}), strings.TrimSpace(final.body))
	s.settled(1, 1)
}
