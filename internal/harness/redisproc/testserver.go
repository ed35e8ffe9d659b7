package redisproc

import (
	"context"
	"fmt"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/poll"
	"github.com/quorumlock/quorumlock/internal/harness/proc"
)

// T is the subset of testing.TB that a [TestServer] uses.
type T interface {
	proc.TB
	Errorf(format string, args ...any)
	Cleanup(func())
	Context() context.Context
}

// A TestServer is a [Server] that belongs to a test, and reports the errors of
// the test's own commands to it. Each command uses a new connection. Do, Has,
// Info and Calls may be called from any goroutine.
type TestServer struct {
	*Server
	t T
}

// patience limits how long a TestServer waits for a reply or for replication.
const patience = time.Minute

// StartForTest starts a server that is closed when the test ends, and that serves
// new replicas without delay. It calls [Require] first, and [RequireClock] if
// o.SkewedClock is set.
func StartForTest(t T, o Options) *TestServer {
	t.Helper()
	Require(t)
	if o.SkewedClock {
		RequireClock(t)
	}
	o.Args = append([]string{"--repl-diskless-sync-delay", "0"}, o.Args...)
	ctx, cancel := context.WithTimeout(t.Context(), 2*patience)
	defer cancel()
	s, err := Start(ctx, o)
	if err != nil {
		t.Fatalf("%v", err)
	}
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Errorf("%v", err)
		}
	})
	return &TestServer{s, t}
}

// ProxyForTest starts a proxy to addr that is closed when the test ends.
func ProxyForTest(t T, addr string) *Proxy {
	t.Helper()
	p, err := NewProxy(addr)
	if err != nil {
		t.Fatalf("%v", err)
	}
	t.Cleanup(p.Close)
	return p
}

// Do runs a command and returns its reply as text: "" for a null, and "[a b]"
// for an array. It formats arguments with [fmt.Sprint]. If the command fails, Do
// marks the test as failed and returns "".
func (s *TestServer) Do(args ...any) string {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	texts := make([]string, len(args))
	for i, arg := range args {
		texts[i] = fmt.Sprint(arg)
	}
	r, err := s.do(ctx, texts...)
	if err != nil {
		s.t.Errorf("%v", err)
	}
	return r.String()
}

// Has reports whether key exists.
func (s *TestServer) Has(key string) bool {
	s.t.Helper()
	return s.Do("exists", key) == "1"
}

// Info returns a field of INFO, or "" if there is none.
func (s *TestServer) Info(section, field string) string {
	s.t.Helper()
	return reply{text: s.Do("info", section)}.info(field)
}

// Calls returns how often the server has run a command, including from scripts.
func (s *TestServer) Calls(command string) (n int) {
	s.t.Helper()
	fmt.Sscanf(s.Info("commandstats", "cmdstat_"+command), "calls=%d", &n)
	return n
}

// Time returns the time on the server's clock.
func (s *TestServer) Time() time.Time {
	s.t.Helper()
	var seconds, micros int64
	if _, err := fmt.Sscanf(s.Do("time"), "[%d %d]", &seconds, &micros); err != nil {
		s.t.Fatalf("parse the time of %s: %v", s.Addr(), err)
	}
	return time.Unix(seconds, micros*1000)
}

// Follow makes s a replica of master and waits until it has master's data.
func (s *TestServer) Follow(master *TestServer) {
	s.t.Helper()
	s.Do("replicaof", "127.0.0.1", master.port)
	ctx, cancel := context.WithTimeout(s.t.Context(), patience)
	defer cancel()
	err := poll.Retry(ctx, func() error {
		if status := s.Info("replication", "master_link_status"); status != "up" {
			return fmt.Errorf("link status is %q", status)
		}
		return nil
	})
	if err != nil {
		s.t.Fatalf("replicate %s to %s: %v", master.Addr(), s.Addr(), err)
	}
}
