package respfake

import (
	"errors"
	"io"
	"syscall"
	"time"
)

var (
	errUnread     = errors.New("respfake: unread bytes on an idle connection")
	errNoSyscalls = errors.New("respfake: in-memory connection has no file descriptor")
)

// SyscallConn supports the connection health check of go-redis. Before reusing
// an idle connection, go-redis peeks at the socket and discards the connection
// if it has unread bytes or the server has closed it. Without this method,
// tests would see write errors that do not occur in production.
func (c *conn) SyscallConn() (syscall.RawConn, error) { return peek{c}, nil }

type peek struct{ c *conn }

// Read simulates peeking at the socket. It returns an error if the connection
// is closed or has unread bytes. It never calls its argument because there is
// no file descriptor.
func (p peek) Read(func(fd uintptr) bool) error {
	p.c.srv.mu.Lock()
	defer p.c.srv.mu.Unlock()
	now := time.Now()
	switch at, ok := p.c.in.next(); {
	case p.c.closed:
		return io.ErrClosedPipe
	case p.c.in.readable(now):
		return errUnread
	case ok && !at.After(now):
		return io.EOF
	}
	return nil
}

func (peek) Write(func(fd uintptr) bool) error { return errNoSyscalls }
func (peek) Control(func(fd uintptr)) error    { return errNoSyscalls }
