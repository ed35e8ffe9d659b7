package respfake

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/bubble"
)

func withServer(t *testing.T, opt Options, f func(t *testing.T, s *Server)) {
	t.Helper()
	bubble.Test(t, func(t *testing.T) {
		s := New(opt)
		defer s.Close()
		f(t, s)
	})
}

func TestWriteDoesNotBlockDuringHang(t *testing.T) {
	withServer(t, Options{}, func(t *testing.T, s *Server) {
		w := connect(t, s)
		s.Hang()
		big := strings.Repeat("x", 1<<20)
		for range 8 {
			if _, err := w.Write(request("SET", "k", big)); err != nil {
				t.Fatal(err)
			}
		}
		synctest.Wait()
		if n := len(s.Log()); n != 0 {
			t.Fatalf("%d requests ran while the server hung", n)
		}
		s.Continue()
		if n := len(s.Log("set")); n != 8 {
			t.Fatalf("%d requests ran, want 8", n)
		}
	})
}

func TestReadTimesOutAtDeadline(t *testing.T) {
	withServer(t, Options{}, func(t *testing.T, s *Server) {
		w := connect(t, s)
		start := time.Now()
		w.SetReadDeadline(start.Add(time.Second))
		_, err := w.Read(make([]byte, 1))
		var timeout net.Error
		if !errors.Is(err, os.ErrDeadlineExceeded) || !errors.As(err, &timeout) || !timeout.Timeout() {
			t.Errorf("Read: got %v, want a timeout", err)
		}
		if d := time.Since(start); d != time.Second {
			t.Errorf("Read returned after %v, want 1s", d)
		}
		if _, err := w.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("second Read: got %v, want a timeout", err)
		}
		w.SetDeadline(time.Time{})
		w.want(t, "PING", "+PONG")
		w.SetWriteDeadline(time.Now())
		if _, err := w.Write([]byte("x")); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("write: %v", err)
		}
	})
}

func TestBlockedReadHonorsNewDeadline(t *testing.T) {
	withServer(t, Options{}, func(t *testing.T, s *Server) {
		w := connect(t, s)
		w.SetReadDeadline(time.Now().Add(time.Hour))
		start := time.Now()
		done := make(chan time.Duration)
		go func() {
			w.Read(make([]byte, 1))
			done <- time.Since(start)
		}()
		synctest.Wait()
		w.SetReadDeadline(time.Now().Add(time.Minute))
		if d := <-done; d != time.Minute {
			t.Errorf("Read returned after %v, want 1m", d)
		}
	})
}

func TestConnCloseUnblocksRead(t *testing.T) {
	withServer(t, Options{}, func(t *testing.T, s *Server) {
		w := connect(t, s)
		failed := make(chan error)
		go func() {
			_, err := w.Read(make([]byte, 1))
			failed <- err
		}()
		synctest.Wait()
		w.Close()
		if err := <-failed; !errors.Is(err, net.ErrClosed) {
			t.Errorf("read: %v", err)
		}
		if _, err := w.Write([]byte("x")); !errors.Is(err, net.ErrClosed) {
			t.Errorf("write: %v", err)
		}
		if err := w.SetDeadline(time.Time{}); !errors.Is(err, net.ErrClosed) {
			t.Errorf("deadline: %v", err)
		}
		if err := w.Close(); !errors.Is(err, net.ErrClosed) {
			t.Errorf("second close: %v", err)
		}
		synctest.Wait()
		if n := s.Conns(); n != 0 {
			t.Errorf("%d connections left", n)
		}
	})
}

func TestServerCloseUnblocksRead(t *testing.T) {
	withServer(t, Options{}, func(t *testing.T, s *Server) {
		w := connect(t, s)
		failed := make(chan error)
		go func() {
			_, err := w.Read(make([]byte, 1))
			failed <- err
		}()
		synctest.Wait()
		s.Close()
		if err := <-failed; err != io.EOF {
			t.Errorf("read: %v", err)
		}
		if _, err := w.Write([]byte("x")); err != nil {
			t.Errorf("first Write after the server closed: %v", err)
		}
		if _, err := w.Write([]byte("x")); !errors.Is(err, syscall.EPIPE) {
			t.Errorf("second Write: got %v, want EPIPE", err)
		}
		if _, err := s.Dialer()(t.Context(), "tcp", "127.0.0.1:1"); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Errorf("dial: %v", err)
		}
	})
}

func TestCutResetsAConnectionWithUnreadRequests(t *testing.T) {
	withServer(t, Options{}, func(t *testing.T, s *Server) {
		w := connect(t, s)
		w.send(t, "SET a 1")
		synctest.Wait()
		s.Hang()
		w.send(t, "SET b 1")
		s.Cut()
		if got := w.receive(t); got != "+OK" {
			t.Errorf("reply sent before Cut = %s, want +OK", got)
		}
		if _, err := readReply(w.r); !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("read: %v", err)
		}
		if _, err := w.Write([]byte("x")); !errors.Is(err, syscall.EPIPE) {
			t.Errorf("write: %v", err)
		}
		s.Continue()
		if n := len(s.Log("set")); n != 1 {
			t.Errorf("%d requests ran, want only the first", n)
		}
	})
}

func TestAddresses(t *testing.T) {
	withServer(t, Options{}, func(t *testing.T, s *Server) {
		a, b := connect(t, s), connect(t, s)
		if got := a.RemoteAddr(); got.Network() != "tcp" || got.String() != "127.0.0.1:6379" {
			t.Errorf("RemoteAddr = %v, want the dialed address", got)
		}
		if a.LocalAddr() == b.LocalAddr() {
			t.Errorf("both connections have local address %v", a.LocalAddr())
		}
	})
}

func TestDialHonorsContext(t *testing.T) {
	withServer(t, Options{}, func(t *testing.T, s *Server) {
		ended, cancel := context.WithCancel(t.Context())
		cancel()
		if _, err := s.Dialer()(ended, "tcp", "127.0.0.1:1"); !errors.Is(err, context.Canceled) {
			t.Errorf("dial: got %v, want context.Canceled", err)
		}
		if n := s.Accepted(); n != 0 {
			t.Errorf("Accepted = %d, want 0", n)
		}
	})
}
