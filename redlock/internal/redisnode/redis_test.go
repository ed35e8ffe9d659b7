package redisnode

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/harness/bubble"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/internal/harness/respfake"
	"github.com/quorumlock/quorumlock/internal/redisaddr"
	"github.com/quorumlock/quorumlock/redlock/internal/batchtest"
	"github.com/quorumlock/quorumlock/redlock/internal/rediserr"
)

// hangUp returns the address of a listener that closes every connection, as a load
// balancer does for a server that has crashed.
func hangUp(t *testing.T) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			c.Close()
		}
	}()
	t.Cleanup(func() { l.Close(); <-done })
	return l.Addr().String()
}

func startSentinelGroup(t *testing.T, secure bool) *redisproc.SentinelGroup {
	t.Helper()
	redisproc.Require(t)
	g, err := redisproc.StartSentinelGroup(t.Context(), redisproc.SentinelOptions{TLS: secure, Replicas: -1, DownAfter: time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { g.Close() })
	return g
}

func checkHint(t *testing.T, when string, err error, want bool) {
	t.Helper()
	if err == nil {
		t.Fatalf("%s: connected, want an error", when)
	}
	if text := err.Error() + "; " + rediserr.Remedy(err); strings.Contains(text, "this port") != want {
		t.Errorf("%s: got %q, want TLS hint = %v", when, text, want)
	}
}

func TestCrashedNodeGetsNoTLSHint(t *testing.T) {
	t.Parallel()
	g, dead := startSentinelGroup(t, false), hangUp(t)
	var crashed atomic.Bool
	opts := &redis.Options{Addr: g.Members()[0].Addr(), DialTimeout: time.Minute}
	opts.Dialer = func(ctx context.Context, network, addr string) (net.Conn, error) {
		if crashed.Load() {
			addr = dead
		}
		return new(net.Dialer).DialContext(ctx, network, addr)
	}
	n := New(opts)
	if err := connectBound(t, n); err != nil {
		t.Fatal(err)
	}
	crashed.Store(true)
	checkHint(t, "after an answer", connectBound(t, n), false)
	checkHint(t, "on first contact", connectBound(t, New(opts)), true)
}

func TestPausedTLSNodeGetsNoTLSHint(t *testing.T) {
	if testing.Short() {
		t.Skip("depends on timing")
	}
	t.Parallel()
	g := startSentinelGroup(t, true)
	opts := &redis.Options{Addr: g.Members()[0].Addr(), TLSConfig: g.TLSConfig(), DialTimeout: time.Minute}
	known, unknown := newNode(opts), newNode(opts)
	if err := connectBound(t, known); err != nil {
		t.Fatal(err)
	}
	if err := g.Members()[0].Stop(); err != nil {
		t.Fatal(err)
	}
	for n, want := range map[*redisNode]bool{known: false, unknown: true} {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		_, err := n.connect(ctx, time.Minute)
		cancel()
		checkHint(t, "while paused", err, want)
	}
}

func TestGroupThatHasAnsweredGetsNoTLSHint(t *testing.T) {
	t.Parallel()
	g := startSentinelGroup(t, false)
	d := &directory{seeds: g.SentinelAddrs()[:1]}
	master := hangUp(t)
	d.ask = func(context.Context, *redisConn, string, string) (string, memberList, error) { return master, nil, nil }
	n := newGroupNode(&redis.Options{DialTimeout: time.Minute}, viaSentinel, "group", d)

	// A sentinel's answer does not show whether the master requires TLS.
	checkHint(t, "if only a sentinel has answered", connectBound(t, n), true)
	master = g.Members()[0].Addr()
	if err := connectBound(t, n); err != nil {
		t.Fatal(err)
	}
	d.seeds = []string{hangUp(t)}
	err := connectBound(t, n)
	checkHint(t, "from a sentinel that was not asked before", err, false)
	if !redisaddr.IsHangUp(err) {
		t.Errorf("got %v, want a closed connection", err)
	}
}

func TestRedisNodeStringReturnsAddress(t *testing.T) {
	for _, test := range []struct {
		options redis.Options
		want    string
	}{
		{redis.Options{}, "localhost:6379"},
		{redis.Options{Addr: "Redis-1.Example:6379", Username: "u", Password: secret}, "redis-1.example:6379"},
		{redis.Options{Addr: "[::1]:6379"}, "[::1]:6379"},
		{redis.Options{Addr: "/run/Redis.sock", Password: secret}, "/run/Redis.sock"},
		{redis.Options{Network: "unix", Addr: "@Abstract:1"}, "@Abstract:1"},
	} {
		if got := New(&test.options).String(); got != test.want {
			t.Errorf("%+v: %q, want %q", test.options, got, test.want)
		}
	}
}

// DialTimeout, which defaults to one second, limits the wait for each reply of the
// handshake, and for the first one together with dialing.
func TestConnectHonorsDialTimeout(t *testing.T) {
	for name, fault := range map[string]func(s *respfake.Server){
		"blackhole":    func(s *respfake.Server) { s.Blackhole(true) },
		"hung":         func(s *respfake.Server) { s.Hang() },
		"slow replies": func(s *respfake.Server) { s.Lag(1100 * time.Millisecond) },
		"no HELLO":     func(s *respfake.Server) { s.Mute(1, "hello") },
		"no identity":  func(s *respfake.Server) { s.Mute(1, "info") },
	} {
		for timeout, want := range map[time.Duration]time.Duration{0: DialTimeout, 300 * time.Millisecond: 300 * time.Millisecond} {
			t.Run(fmt.Sprint(name, " ", timeout), func(t *testing.T) {
				bubble.Test(t, func(t *testing.T) {
					s := newRespServer(t, respfake.Options{})
					fault(s)
					o := batchtest.FakeOptions(s, 0)
					o.DialTimeout = timeout
					start := time.Now()
					_, err := New(o).Connect(t.Context(), batchtest.Limit)
					// The socket has the same deadline as the dial context, so
					// either may fire first.
					if took := time.Since(start); err == nil || took != want ||
						!strings.Contains(err.Error(), fmt.Sprint("within ", want)) && !errors.Is(err, os.ErrDeadlineExceeded) {
						t.Errorf("after %v: %v", took, err)
					}
					if errors.Is(err, context.DeadlineExceeded) {
						t.Errorf("%v matches context.DeadlineExceeded, but the caller's context is not done", err)
					}
					s.Continue()
					time.Sleep(2 * time.Second)
					if s.Conns() != 0 {
						t.Errorf("%d connections leaked", s.Conns())
					}
				})
			})
		}
	}
}
