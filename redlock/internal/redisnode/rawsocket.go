//go:build linux

package redisnode

import (
	"io"
	"net"
	"os"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// A rawSocket writes pipelines and reads replies with less work than net.Conn needs.
// After a write, Conn.Read makes a system call that fails because the reply has not
// arrived yet. Conn also tells the scheduler that each call may block, so the runtime
// often moves the processor to another thread, although these calls never wait.
//
// It serves connections without TLS or hooks, and is the library's only use of unsafe.
// On two cores of an AMD EPYC, it gives 1.04 to 1.10 times the rate of net.Conn,
// with 0.84 to 0.96 times the client's CPU. These are median ratios of nine pairs of runs
// of this command, built with and without the call of useRawSocket:
//
//	redlock-bench compare -with quorumlock,quorumlock-single -modes uncontended -c 1,64 -d 1s -reps 1
type rawSocket struct {
	conn net.Conn        // the underlying TCP or Unix connection
	raw  syscall.RawConn // access to conn's file descriptor
	sent func()          // called once writeAndWait has written a whole pipeline

	write, read func(fd uintptr) bool // callbacks for RawConn: tryWrite and tryRead, each allocated once

	buf []byte // the part of the current call's buffer that remains to be transferred
	err error  // the current call's error

	waited bool // writeAndWait has waited for a reply, which has not been read yet
}

// maxFirstWait limits the wait in writeAndWait. The poller reports only new events,
// so that wait misses data, or the end of the stream, that arrived before the write.
const maxFirstWait = 10 * time.Millisecond

// newRawSocket returns nil unless conn is a plain TCP or Unix connection. sent is
// called whenever writeAndWait has written a whole pipeline, before it waits.
// From then on, other goroutines may write to conn.
//
// The rawSocket's own methods must not be called concurrently.
func newRawSocket(conn net.Conn, sent func()) *rawSocket {
	switch conn.(type) {
	case *net.TCPConn, *net.UnixConn: // not a wrapper, whose Read and Write must be called
	default:
		return nil
	}
	raw, err := conn.(syscall.Conn).SyscallConn()
	if err != nil {
		return nil
	}
	s := &rawSocket{conn: conn, raw: raw, sent: sent}
	s.write, s.read = s.tryWrite, s.tryRead
	return s
}

// writeAndWait writes as much of pipeline as it can without blocking, and returns the rest. If there
// is none, it waits until data arrives, the connection is closed or maxFirstWait has passed. It
// overwrites the read deadline. pipeline must not be empty, and no earlier reply may be outstanding.
func (s *rawSocket) writeAndWait(pipeline []byte) (unsent []byte, err error) {
	s.conn.SetReadDeadline(time.Now().Add(maxFirstWait))
	s.buf, s.err = pipeline, nil
	// The poller is armed before the write, so the reply cannot be missed. If the
	// connection is closed, the next Read or Write reports it.
	s.raw.Read(s.write)
	unsent, s.buf = s.buf, nil
	s.waited = len(unsent) == 0
	return unsent, s.err
}

// Read implements io.Reader. b must not be empty.
func (s *rawSocket) Read(b []byte) (n int, err error) {
	s.buf, s.err = b, nil
	done := s.raw.Read(s.read) == nil
	if !done && s.waited { // the reply may have come in time, and this goroutine run late
		done = s.readPastDeadline()
	}
	s.waited = false
	if !done {
		return s.conn.Read(b) // reports the deadline or Close in the usual form
	}
	n = len(b) - len(s.buf)
	if n == 0 && s.err == nil {
		return 0, io.EOF
	}
	return n, s.err
}

// readPastDeadline tries one read despite the deadline, and reports whether the socket was ready.
func (s *rawSocket) readPastDeadline() (done bool) {
	s.raw.Control(func(fd uintptr) { done = s.tryRead(fd) })
	return done
}

// tryWrite, a callback for RawConn.Read, writes s.buf. It returns false to wait for the reply.
func (s *rawSocket) tryWrite(fd uintptr) (done bool) {
	if len(s.buf) == 0 { // called again after the wait
		return true
	}
	s.transfer("write", unix.SYS_SENDTO, fd)
	if len(s.buf) > 0 { // the write failed or would block
		return true
	}
	s.sent()
	return false
}

// tryRead, a callback for RawConn.Read, reads into s.buf. It returns false to wait for data.
func (s *rawSocket) tryRead(fd uintptr) (done bool) {
	return s.transfer("read", unix.SYS_RECVFROM, fd)
}

// transfer makes one system call that cannot block, and advances s.buf or sets s.err.
// It returns false if the socket is not ready.
func (s *rawSocket) transfer(op string, call, fd uintptr) (ready bool) {
	n, err := sendOrReceive(call, fd, s.buf)
	switch err {
	case nil:
		s.buf = s.buf[n:]
	case unix.EINTR:
		return s.transfer(op, call, fd)
	case unix.EAGAIN:
		return false
	default:
		local := s.conn.LocalAddr()
		s.err = &net.OpError{Op: op, Net: local.Network(), Source: local, Addr: s.conn.RemoteAddr(), Err: os.NewSyscallError(op, err)}
	}
	return true
}

// sendOrReceive makes the system call SYS_SENDTO or SYS_RECVFROM. With the race
// detector, it uses package syscall, which tells the detector that a write precedes
// its read. Data guarded by a lock that two Lockers take would otherwise seem to race.
func sendOrReceive(call, fd uintptr, b []byte) (int, error) {
	switch {
	case raceEnabled && call == unix.SYS_SENDTO:
		return syscall.Write(int(fd), b)
	case raceEnabled:
		return syscall.Read(int(fd), b)
	}
	// Packages syscall and unix have no wrapper for these calls that bypasses the scheduler.
	// Converting the pointer within the call is pattern 4 of unsafe.Pointer: it keeps b alive
	// and in place. The kernel touches at most len(b) bytes, and only during the call.
	n, _, errno := unix.RawSyscall6(call, fd, uintptr(unsafe.Pointer(&b[0])), uintptr(len(b)), unix.MSG_DONTWAIT|unix.MSG_NOSIGNAL, 0, 0)
	if errno != 0 {
		return 0, errno
	}
	return int(n), nil
}
