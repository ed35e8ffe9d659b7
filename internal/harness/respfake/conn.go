package respfake

import (
	"net"
	"os"
	"syscall"
	"time"
)

// A conn is the client's end of a connection. Write never blocks because the
// buffer is unbounded. Read waits only on channels and timers, as synctest
// requires.
type conn struct {
	srv           *Server
	local, remote address
	ses           *session // the server's end

	// Guarded by srv.mu.
	in              stream // replies
	closed          bool
	broken          bool // writes fail with EPIPE
	readBy, writeBy time.Time
	changed         chan struct{} // closed and replaced to wake blocked Read calls
}

var (
	_ net.Conn     = (*conn)(nil)
	_ syscall.Conn = (*conn)(nil)
)

func (c *conn) Read(b []byte) (int, error) {
	for {
		c.srv.mu.Lock()
		n, wait, err := c.tryRead(b)
		changed := c.changed
		c.srv.mu.Unlock()
		if n > 0 || err != nil || len(b) == 0 {
			return n, err
		}
		wait.until(changed)
	}
}

// tryRead reads the available bytes without blocking. It also returns how long
// the caller may wait before retrying: until the next bytes arrive or the read
// deadline expires. The caller must hold c.srv.mu.
func (c *conn) tryRead(b []byte) (int, waitLimit, error) {
	now := time.Now()
	if c.closed {
		return 0, waitLimit{}, c.fail("read", net.ErrClosed)
	}
	if passed(c.readBy, now) {
		return 0, waitLimit{}, c.fail("read", os.ErrDeadlineExceeded)
	}
	n, err := c.in.read(now, b)
	if errno, ok := err.(syscall.Errno); ok {
		err = c.fail("read", os.NewSyscallError("read", errno))
	}
	var wait waitLimit
	if at, ok := c.in.next(); ok {
		wait.shorten(at.Sub(now))
	}
	if !c.readBy.IsZero() {
		wait.shorten(c.readBy.Sub(now))
	}
	return n, wait, err
}

func (c *conn) Write(b []byte) (int, error) {
	c.srv.mu.Lock()
	defer c.srv.mu.Unlock()
	now := time.Now()
	switch {
	case c.closed:
		return 0, c.fail("write", net.ErrClosed)
	case passed(c.writeBy, now):
		return 0, c.fail("write", os.ErrDeadlineExceeded)
	case c.broken:
		return 0, c.fail("write", os.NewSyscallError("write", syscall.EPIPE))
	case c.ses.gone:
		// As with TCP, the first write after the peer closes succeeds. The
		// peer's reset then makes later writes fail.
		c.broken = true
		return len(b), nil
	}
	c.ses.in.send(now.Add(c.srv.late), append([]byte(nil), b...))
	c.srv.poke()
	return len(b), nil
}

// Close closes the connection and unblocks Read. Bytes already written still
// reach the server.
func (c *conn) Close() error {
	c.srv.mu.Lock()
	defer c.srv.mu.Unlock()
	if c.closed {
		return c.fail("close", net.ErrClosed)
	}
	c.closed = true
	c.in.discard()
	c.wake()
	if !c.ses.gone {
		c.ses.in.finish(time.Now().Add(c.srv.late), errClientClosed)
		c.srv.poke()
	}
	return nil
}

func (c *conn) LocalAddr() net.Addr  { return c.local }
func (c *conn) RemoteAddr() net.Addr { return c.remote }

func (c *conn) SetDeadline(t time.Time) error      { return c.setDeadline(t, true, true) }
func (c *conn) SetReadDeadline(t time.Time) error  { return c.setDeadline(t, true, false) }
func (c *conn) SetWriteDeadline(t time.Time) error { return c.setDeadline(t, false, true) }

func (c *conn) setDeadline(t time.Time, read, write bool) error {
	c.srv.mu.Lock()
	defer c.srv.mu.Unlock()
	if c.closed {
		return c.fail("set", net.ErrClosed)
	}
	if read {
		c.readBy = t
		c.wake()
	}
	if write {
		c.writeBy = t
	}
	return nil
}

func (c *conn) wake() {
	close(c.changed)
	c.changed = make(chan struct{})
}

func (c *conn) fail(op string, err error) error {
	return &net.OpError{Op: op, Net: c.remote.network, Source: c.local, Addr: c.remote, Err: err}
}

// passed reports whether deadline has expired at now. A zero deadline never
// expires.
func passed(deadline, now time.Time) bool {
	return !deadline.IsZero() && !now.Before(deadline)
}

// A waitLimit is an optional timeout. The zero value means no timeout.
type waitLimit struct {
	limited bool
	d       time.Duration
}

func (p *waitLimit) shorten(d time.Duration) {
	if !p.limited || d < p.d {
		p.limited, p.d = true, d
	}
}

// until blocks until it receives from ch or the timeout expires.
func (p waitLimit) until(ch <-chan struct{}) {
	if !p.limited {
		<-ch
		return
	}
	timer := time.NewTimer(p.d)
	defer timer.Stop()
	select {
	case <-ch:
	case <-timer.C:
	}
}

type address struct{ network, text string }

func (a address) Network() string { return a.network }
func (a address) String() string  { return a.text }
