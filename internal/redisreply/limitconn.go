package redisreply

import (
	"net"
	"syscall"
)

// LimitConn returns conn with a [Checker] on its reads, for a go-redis client that does not subscribe.
func LimitConn(conn net.Conn, maxBytes int) net.Conn {
	checked := &checkedConn{Conn: conn, limits: Checker{MaxBytes: maxBytes}}
	raw, ok := conn.(syscall.Conn)
	if !ok {
		return checked
	}
	// go-redis needs the descriptor to notice that the server has closed an idle connection.
	return struct {
		*checkedConn
		syscall.Conn
	}{checked, raw}
}

// A checkedConn is a connection whose reads fail once a reply has exceeded its limits.
type checkedConn struct {
	net.Conn
	limits Checker
}

func (c *checkedConn) Write(b []byte) (int, error) {
	c.limits.Reset()
	return c.Conn.Write(b)
}

func (c *checkedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if err := c.limits.Check(b[:n]); err != nil {
		return 0, err
	}
	return n, err
}
