package drill

import (
	"fmt"

	"github.com/quorumlock/quorumlock/examples/orders/internal/local"
)

// redisDown returns a drill that sells one of 5 items, stops the selected Redis
// servers, and then sends 41 concurrent orders.
func redisDown(locks, records bool, policy string) func(*stage) {
	return func(s *stage) {
		s.stock(42, 5)
		s.flags = append(s.flags, "-redis-down", policy)
		all := []*local.Instance{s.start(), s.start(), s.start()}
		if a, _ := s.orderUntilFinal(all, "first", "req-001", one); a.status != 201 {
			failf("the first order got %d %s", a.status, a.body)
		}
		if locks {
			for _, node := range s.Locks {
				must(node.Close())
			}
			s.Locks = nil
		}
		if records {
			must(s.Records.Close())
			s.Records = nil
		}
		ask := s.orderWithRetry // retry, because the database may be busy without Redis
		if policy == "refuse" {
			ask = s.order
		}
		answers := together(41, func(n int) response { return ask(all[n%len(all)], fmt.Sprintf("u%d", n), "req-001", one) })
		sold, left := s.number("SELECT count(*) FROM orders"), s.number("SELECT available FROM product_stock")
		want := 5
		if policy == "refuse" {
			want = 1
			for _, a := range answers {
				if a.status != 503 {
					failf("an order got %d %s, want 503", a.status, a.body)
				}
			}
		}
		if sold != want || left != 5-want {
			failf("%d orders and %d items left, want %d and %d; responses: %s", sold, left, want, 5-want, tally(answers))
		}
		s.logf("%s: %d orders for 5 items, %d left; responses: %s", policy, sold, left, tally(answers))
		found, err := s.violations()
		must(err)
		if len(found) > 0 {
			failf("invariant violations: %v", found)
		}
	}
}
