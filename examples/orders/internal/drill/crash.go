package drill

import (
	"fmt"
	"time"

	"github.com/quorumlock/quorumlock/examples/orders/internal/local"
	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/idempotency/redisstore"
)

const one = `{"productId":42,"quantity":1,"addressVersion":"3","couponId":null}`

// crash returns a drill that kills an instance at p and retries the order on
// other instances.
func crash(p point, flags ...string) func(*stage) {
	return func(s *stage) {
		s.strict()
		s.flags = append(s.flags, flags...)
		s.stock(42, 1)
		dying := s.start("-at", p.name)
		var others []*local.Instance
		if !p.worker { // if p is in a background job, start the other instances later so that they cannot claim the job first
			others = []*local.Instance{s.start(), s.start()}
		}
		began := time.Now()
		first := s.orderWithRetry(dying, "u1001", "req-001", one)
		s.reached(dying)
		<-dying.Ended()
		if p.worker {
			others = []*local.Instance{s.start(), s.start()}
		}
		a, before := s.orderUntilFinal(others, "u1001", "req-001", one)
		took := time.Since(began)
		if a.status != 201 {
			failf("the retry got %d %s", a.status, a.body)
		}
		if first.err == nil && first.body != a.body {
			failf("first response %s differs from retry response %s", first.body, a.body)
		}
		s.settled(1, 1)
		if p.worker {
			took = time.Since(began)
			s.logf("%s; another worker finished the order after %s", p.there, tenths(took))
			return
		}
		s.logf("%s; the retry got %s after %s", p.there, statuses(append(before, a.status)), tenths(took))
	}
}

// crashTwice kills an instance during an order, and then kills the instance
// that handles the retry. A third instance must complete the order.
func crashTwice(s *stage) {
	s.strict()
	s.stock(42, 1)
	first, second, third := s.start("-at", "inserted"), s.start("-at", "stocked"), s.start()
	s.orderWithRetry(first, "u1001", "req-001", one)
	s.reached(first)
	s.until("the second instance takes over and crashes", func() bool {
		return s.order(second, "u1001", "req-001", one).err != nil
	})
	s.reached(second)
	a, before := s.orderUntilFinal([]*local.Instance{third}, "u1001", "req-001", one)
	if a.status != 201 {
		failf("the retry got %d %s", a.status, a.body)
	}
	s.settled(1, 1)
	s.logf("two instances crashed; the retry got %s", statuses(append(before, a.status)))
}

// crashUnretried kills an instance after it commits an order, and sends no retry.
// The sweep of another instance must complete the record.
func crashUnretried(s *stage) {
	s.strict()
	s.stock(42, 1)
	dying := s.start("-at", "committed")
	s.orderWithRetry(dying, "u1001", "req-001", one)
	s.reached(dying)
	<-dying.Ended()
	c := s.redis(s.Records.Addr().String())
	defer c.Close()
	exists := func(f idempotency.Filter) bool {
		for _, err := range redisstore.New(c, redisstore.Config{}).List(s.ctx, f) {
			must(err)
			return true
		}
		return false
	}
	s.until("the record's lease expires", func() bool { return exists(idempotency.Filter{Due: true}) })
	s.start() // an instance sweeps when it starts
	s.until("a sweep completes the record", func() bool { return exists(idempotency.Filter{State: idempotency.StateSuccess}) })
	s.settled(1, 1)
	s.logf("no retry came; a sweep found the order and completed its record")
}

// settled waits for all payments and events to finish, then checks the
// invariants and the number of orders, charges and parcels.
func (s *stage) settled(orders, charges int) {
	s.until("all orders are paid and their events sent", func() bool {
		return s.number("SELECT count(*) FROM orders WHERE status NOT IN ('PAID', 'CANCELLED')") == 0 &&
			s.number("SELECT count(*) FROM outbox WHERE sent_at IS NULL") == 0
	})
	if n := s.number("SELECT count(*) FROM orders"); n != orders {
		failf("%d orders, want %d", n, orders)
	}
	if n := len(s.Partner.Charges()); n != charges {
		failf("%d charges, want %d", n, charges)
	}
	if n := s.number("SELECT count(*) FROM parcels"); n != charges {
		failf("%d parcels, want %d", n, charges)
	}
	s.checkConsistency()
}

func tenths(d time.Duration) string { return fmt.Sprintf("%.1f s", d.Seconds()) }
