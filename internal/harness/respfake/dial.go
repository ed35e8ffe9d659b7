package respfake

import (
	"context"
	"fmt"
	"net"
	"os"
	"syscall"
	"time"
)

// Dialer returns a dial function for the Dialer option of go-redis. The
// function always connects to s; network and addr only set the connection's
// RemoteAddr.
//
// Dialing fails with ECONNREFUSED if s is closed or [Server.Refuse] is on. If
// [Server.Blackhole] is on, dialing blocks until ctx is done or s is closed,
// and then fails.
func (s *Server) Dialer() func(ctx context.Context, network, addr string) (net.Conn, error) {
	return s.dial
}

func (s *Server) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	remote := address{network, addr}
	fail := func(err error) (net.Conn, error) {
		return nil, &net.OpError{Op: "dial", Net: network, Addr: remote, Err: err}
	}
	refused := os.NewSyscallError("connect", syscall.ECONNREFUSED)
	if err := ctx.Err(); err != nil {
		return fail(err)
	}

	s.mu.Lock()
	if !s.closed && s.blackhole {
		s.mu.Unlock()
		select {
		case <-ctx.Done():
			return fail(ctx.Err())
		case <-s.done:
			return fail(refused)
		}
	}
	defer s.mu.Unlock()
	if s.closed || s.refuse {
		return fail(refused)
	}
	return s.accept(remote), nil
}

// accept creates both ends of a connection. It succeeds even during Hang, as
// the kernel accepts connections for a stopped process. The caller must hold
// s.mu.
func (s *Server) accept(remote address) *conn {
	s.accepted++
	s.lastID++
	c := &conn{
		srv:     s,
		local:   address{remote.network, fmt.Sprintf("127.0.0.1:%d", 30000+s.accepted)},
		remote:  remote,
		changed: make(chan struct{}),
	}
	c.ses = &session{id: s.lastID, peer: c, proto: 2, user: s.initialUser()}
	s.sessions[c.ses.id] = c.ses
	if s.acceptError != "" {
		now := time.Now()
		s.reply(c.ses, failure(s.acceptError), now)
		s.hangUp(c.ses, now)
	}
	return c
}
