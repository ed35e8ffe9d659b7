package drill

import (
	"fmt"
	"net/http"
	"time"

	"github.com/quorumlock/quorumlock/examples/orders/internal/local"
)

const (
	keylessWindow = 3 * time.Second        // how long the shop replays an order that has no key
	clickGap      = 150 * time.Millisecond // time between the clicks of a person's double click
)

// doubleClick sends two overlapping requests without a key. The second must be
// rejected.
func doubleClick(s *stage) {
	s.strict()
	s.stock(42, 5)
	slow, proceed := s.startBlocking("inserted")
	other := s.start()
	answered := s.async(func() response { return s.orderWithRetry(slow, "u1001", "", one) })
	s.reached(slow)
	second := s.orderWithRetry(other, "u1001", "", one)
	proceed()
	first := <-answered
	if first.status != 201 || second.status != 429 {
		failf("%d, %d, want 201, 429", first.status, second.status)
	}
	s.logf("first click 201, second click 429")
	s.settled(1, 1)
}

// humanDoubleClick returns a drill whose second click follows the response to the
// first. It must get the same order, and a click after the window a new one.
func humanDoubleClick(flags ...string) func(*stage) {
	return func(s *stage) {
		s.strict()
		s.flags = append(s.flags, flags...)
		user, first, second := s.clickTwice()
		if second.status != http.StatusCreated || second.body != first.body {
			failf("the second click got %d %s, want %s", second.status, second.body, first.body)
		}
		s.pause(keylessWindow)
		var third response
		s.until("the window has ended", func() bool { // embedded Redis expires keys late on a busy machine
			third, _ = s.orderUntilFinal(s.instances, user, "", one)
			return third.body != first.body
		})
		if n := s.countOrdersOf(user); n != 2 {
			failf("%d orders, want 2; the click after the window got %d %s", n, third.status, third.body)
		}
		s.logf("both clicks got the same confirmation; a click after the window placed a new order")
		s.settled(s.orders(), s.orders())
	}
}

// clickTwice starts two instances and sends each the same order without a key. The
// second click follows the payment, when no constraint can catch it. If a busy
// machine makes it miss the window, clickTwice starts over with another user.
func (s *stage) clickTwice() (user string, first, second response) {
	s.stock(42, 100)
	both := []*local.Instance{s.start(), s.start()}
	s.until("two clicks fall within the window", func() bool {
		user = fmt.Sprint("u", s.orders())
		began := time.Now()
		first, _ = s.orderUntilFinal(both[:1], user, "", one)
		s.pause(clickGap - time.Since(began))
		s.until("the order is paid", func() bool { return s.number("SELECT count(*) FROM orders WHERE status <> 'PAID'") == 0 })
		second, _ = s.orderUntilFinal(both[1:], user, "", one)
		return time.Since(began) < keylessWindow
	})
	return user, first, second
}

func (s *stage) countOrdersOf(user string) int {
	return s.number("SELECT count(*) FROM orders WHERE user_id = $1", user)
}
