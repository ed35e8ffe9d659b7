package drill

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/quorumlock/quorumlock/examples/orders/internal/local"
)

// dropCommitReply wraps dial so that a database connection closes after sending an order's
// commit: the commit succeeds, but its reply is lost. It has no effect unless
// the trap's point is "unanswered".
func (t *trap) dropCommitReply(dial pgconn.DialFunc) pgconn.DialFunc {
	if t.point != "unanswered" {
		return dial
	}
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		c, err := dial(ctx, network, addr)
		return &dropReplyConn{Conn: c, trap: t}, err
	}
}

type dropReplyConn struct {
	net.Conn
	trap        *trap
	order, sent bool // an order is in the transaction; its commit was sent
}

// Write implements net.Conn.
func (c *dropReplyConn) Write(b []byte) (int, error) {
	c.order = c.order || bytes.Contains(b, []byte("INSERT INTO stock_journal"))
	c.sent = c.order && bytes.Contains(b, []byte("commit")) && !c.trap.shut.Load()
	return c.Conn.Write(b)
}

// Read implements net.Conn.
func (c *dropReplyConn) Read(b []byte) (int, error) {
	if !c.sent {
		return c.Conn.Read(b)
	}
	time.Sleep(100 * time.Millisecond) // give the server time to commit
	c.trap.reach("unanswered")
	return 0, errors.Join(io.ErrUnexpectedEOF, c.Close())
}

// unanswered drops the reply to a successful commit. With an idempotency key, a
// retry must return the committed order. Without one, the 503 response must
// include the order's Location.
func unanswered(s *stage) {
	s.strict()
	s.stock(42, 2)
	lose := func(user, key string) (i *local.Instance, a response) {
		i = s.start("-at", "unanswered", "-do", "wait", "-for", "0s")
		s.until("a commit reply is lost", func() bool { // retry, because Redis may time out before the commit
			a = s.order(i, user, key, one)
			return a.problem() == "database-unavailable"
		})
		s.reached(i)
		return i, a
	}
	i, _ := lose("u1001", "req-001")
	a, before := s.orderUntilFinal([]*local.Instance{i}, "u1001", "req-001", one)
	if a.status != 201 || a.header.Get("Idempotent-Replayed") != "true" {
		failf("first 503, then %d %v %s", a.status, a.header, a.body)
	}
	s.logf("503, then %s with the order that was committed", statuses(append(before, a.status)))
	_, b := lose("u1002", "")
	there := s.ask("GET", "http://"+i.Addr+b.header.Get("Location"), "u1002", "", "")
	if there.status != 200 || b.header.Get("Retry-After") != "" {
		failf("without a key: %v %s; GET of its Location returned %d %s", b.header, b.body, there.status, there.body)
	}
	s.logf("without a key: 503 with the order's Location")
	s.settled(2, 2)
}
