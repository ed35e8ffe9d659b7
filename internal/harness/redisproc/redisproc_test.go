package redisproc

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"
)

// testTimeout is the timeout after which a test considers an operation hung.
const testTimeout = 30 * time.Second

func TestStartedServerAnswers(t *testing.T) {
	s := start(t, Options{})
	c := dial(t, "tcp", s.Addr())
	if got := c.ask("PING"); got != "+PONG" {
		t.Errorf("PING: %q", got)
	}
	c.send("INFO", "server")
	if info := c.bulk(); !strings.Contains(info, fmt.Sprintf("process_id:%d\r\n", s.PID())) {
		t.Errorf("INFO does not report process ID %d:\n%s", s.PID(), info)
	}
}

func TestServerListensOnLoopbackOnly(t *testing.T) {
	s := start(t, Options{})
	c := dial(t, "tcp", s.Addr())
	c.send("CONFIG", "GET", "bind")
	if got := c.pair(); got != "127.0.0.1" {
		t.Errorf("bound to %q", got)
	}
	for name, want := range map[string]string{"save": "", "appendonly": "no", "protected-mode": "yes"} {
		c.send("CONFIG", "GET", name)
		if got := c.pair(); got != want {
			t.Errorf("%s is %q, want %q", name, got, want)
		}
	}
}

func TestServersAreIndependent(t *testing.T) {
	a, b := start(t, Options{}), start(t, Options{})
	if a.Addr() == b.Addr() || a.PID() == b.PID() {
		t.Fatalf("%s (%d) and %s (%d)", a.Addr(), a.PID(), b.Addr(), b.PID())
	}
	if got := dial(t, "tcp", a.Addr()).ask("SET", "k", "a"); got != "+OK" {
		t.Fatal(got)
	}
	if got := dial(t, "tcp", b.Addr()).ask("GET", "k"); got != "$-1" {
		t.Errorf("GET on the second server = %q, want nil", got)
	}
}

func TestServerListensOnAUnixSocketToo(t *testing.T) {
	s := start(t, Options{UnixSocket: true})
	if got := dial(t, "unix", s.Socket()).ask("PING"); got != "+PONG" {
		t.Errorf("PING: %q", got)
	}
}

func TestArgsOverrideDefaults(t *testing.T) {
	s := start(t, Options{Args: []string{"--appendonly", "yes", "--maxmemory", "7mb"}})
	c := dial(t, "tcp", s.Addr())
	c.send("CONFIG", "GET", "maxmemory")
	if got := c.pair(); got != strconv.Itoa(7<<20) {
		t.Errorf("maxmemory %q", got)
	}
	c.send("CONFIG", "GET", "appendonly")
	if got := c.pair(); got != "yes" {
		t.Errorf("appendonly %q", got)
	}
}

func TestServerWithAPasswordIsReady(t *testing.T) {
	s := start(t, Options{Args: []string{"--requirepass", "secret"}})
	c := dial(t, "tcp", s.Addr())
	if got := c.ask("PING"); !strings.HasPrefix(got, "-NOAUTH") {
		t.Errorf("PING: %q", got)
	}
	if got := c.ask("AUTH", "secret"); got != "+OK" {
		t.Errorf("AUTH: %q", got)
	}
}

func TestTakenPortIsAnError(t *testing.T) {
	Require(t)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	dir := t.TempDir()
	s, err := Start(timeoutContext(t), Options{Port: l.Addr().(*net.TCPAddr).Port, Dir: dir})
	if err == nil {
		s.Close()
	}
	if !errors.Is(err, errPortTaken) {
		t.Errorf("error %v", err)
	}
	leftNothingIn(t, dir)
}

func TestKillClosesConnectionsAndListener(t *testing.T) {
	s := start(t, Options{})
	c := dial(t, "tcp", s.Addr())
	if err := s.Kill(); err != nil {
		t.Fatal(err)
	}
	if line, err := c.in.ReadString('\n'); err == nil {
		t.Errorf("read %q after Kill, want an error", line)
	}
	if conn, err := net.Dial("tcp", s.Addr()); err == nil {
		conn.Close()
		t.Error("server accepts connections after Kill")
	}
	if err := s.Kill(); err != nil {
		t.Errorf("second Kill: %v", err)
	}
}

func TestRestart(t *testing.T) {
	durable := []string{"--appendonly", "yes", "--appendfsync", "always"}
	for _, test := range []struct {
		name      string
		args      []string
		killFirst bool
		data      Data
		survives  bool
	}{
		{"running, kept", nil, false, Keep, true},
		{"running, wiped", nil, false, Wipe, false},
		{"killed, kept", nil, true, Keep, false},
		{"killed, kept, durable", durable, true, Keep, true},
		{"killed, wiped, durable", durable, true, Wipe, false},
		{"running, wiped, durable", durable, false, Wipe, false},
		{"running, kept, durable", durable, false, Keep, true},
	} {
		t.Run(test.name, func(t *testing.T) {
			s := start(t, Options{Args: test.args})
			addr, pid := s.Addr(), s.PID()
			if got := dial(t, "tcp", addr).ask("SET", "k", "v"); got != "+OK" {
				t.Fatalf("SET: %q", got)
			}
			if test.killFirst {
				if err := s.Kill(); err != nil {
					t.Fatal(err)
				}
			}
			if err := s.Restart(timeoutContext(t), test.data); err != nil {
				t.Fatal(err)
			}
			if s.Addr() != addr || s.PID() == pid {
				t.Errorf("%s (%d) came back as %s (%d)", addr, pid, s.Addr(), s.PID())
			}
			want := "$-1"
			if test.survives {
				want = "$1"
			}
			if got := dial(t, "tcp", addr).ask("GET", "k"); got != want {
				t.Errorf("GET: %q, want %q", got, want)
			}
		})
	}
}

func TestRestartWaitsForItsPort(t *testing.T) {
	s := start(t, Options{})
	if err := s.Kill(); err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("tcp", s.Addr())
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error)
	go func() { done <- s.Restart(ctx, Keep) }()
	// Restart must not mistake the listener that holds the port for a ready
	// server.
	cancel()
	select {
	case err := <-done:
		if !errors.Is(err, context.Canceled) {
			t.Fatalf("error %v", err)
		}
	case <-time.After(testTimeout):
		t.Fatal("Restart hangs")
	}
	l.Close()
	if err := s.Restart(timeoutContext(t), Keep); err != nil {
		t.Fatal(err)
	}
	if got := dial(t, "tcp", s.Addr()).ask("PING"); got != "+PONG" {
		t.Errorf("PING: %q", got)
	}
}

func TestCloseLeavesNothing(t *testing.T) {
	dir := t.TempDir()
	s := start(t, Options{Dir: dir, Args: []string{"--appendonly", "yes"}})
	c := dial(t, "tcp", s.Addr())
	for range 2 {
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := c.in.ReadString('\n'); err == nil {
		t.Error("connection is still open after Close")
	}
	leftNothingIn(t, dir)
	if err := s.Restart(timeoutContext(t), Keep); !errors.Is(err, ErrClosed) {
		t.Errorf("Restart after Close: %v", err)
	}
}

func leftNothingIn(t *testing.T, dir string) {
	t.Helper()
	entries, err := os.ReadDir(dir)
	if err != nil || len(entries) > 0 {
		t.Errorf("leftover files: %v (%v)", entries, err)
	}
}

// timeoutContext returns a context with a timeout that catches hung operations.
func timeoutContext(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
	t.Cleanup(cancel)
	return ctx
}

func start(t *testing.T, o Options) *Server {
	t.Helper()
	Require(t)
	s, err := Start(timeoutContext(t), o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Errorf("close: %v", err)
		}
	})
	return s
}

// client is a minimal RESP client.
type client struct {
	t    *testing.T
	conn net.Conn
	in   *bufio.Reader
}

func dial(t *testing.T, network, addr string) *client {
	t.Helper()
	conn, err := net.Dial(network, addr)
	if err != nil {
		t.Fatal(err)
	}
	conn.SetDeadline(time.Now().Add(testTimeout))
	t.Cleanup(func() { conn.Close() })
	return &client{t, conn, bufio.NewReader(conn)}
}

func (c *client) send(words ...string) {
	fmt.Fprintf(c.conn, "*%d\r\n", len(words))
	for _, w := range words {
		fmt.Fprintf(c.conn, "$%d\r\n%s\r\n", len(w), w)
	}
}

// line reads one line of a reply.
func (c *client) line() string {
	c.t.Helper()
	line, err := c.in.ReadString('\n')
	if err != nil {
		c.t.Fatal(err)
	}
	return strings.TrimRight(line, "\r\n")
}

func (c *client) ask(words ...string) string {
	c.t.Helper()
	c.send(words...)
	return c.line()
}

func (c *client) bulk() string {
	c.t.Helper()
	n, err := strconv.Atoi(strings.TrimPrefix(c.line(), "$"))
	if err != nil {
		c.t.Fatal(err)
	}
	if n < 0 {
		return "" // nil
	}
	b := make([]byte, n+2)
	if _, err := io.ReadFull(c.in, b); err != nil {
		c.t.Fatal(err)
	}
	return string(b[:n])
}

// pair reads a name-value reply, as sent by CONFIG GET, and returns the value.
func (c *client) pair() string {
	c.t.Helper()
	if got := c.line(); got != "*2" {
		c.t.Fatalf("got reply %q, want *2", got)
	}
	c.bulk()
	return c.bulk()
}
