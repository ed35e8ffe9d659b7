package markers

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2/proto"
	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/harness/poll"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/redlock"
)

func TestMain(m *testing.M) {
	flag.Set("test.parallel", "40") // the command line takes precedence
	os.Exit(m.Run())
}

// patience limits waits for something that must happen.
const patience = time.Minute

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// parallel marks t as parallel, or skips it if there is no server.
func parallel(t *testing.T) {
	t.Helper()
	redisproc.Require(t)
	t.Parallel()
}

func slow(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("slow")
	}
}

// A server is a server process with the operations that these tests need.
type server struct {
	*redisproc.TestServer
	t     *testing.T
	ahead time.Duration // sum of the clock steps
}

// starting limits how many servers start at once, so that they do not starve the
// tests that must act before a lease ends.
var starting = make(chan struct{}, 4)

func startServer(t *testing.T, o redisproc.Options) *server {
	t.Helper()
	starting <- struct{}{}
	defer func() { <-starting }()
	return &server{TestServer: redisproc.StartForTest(t, o), t: t}
}

func startServers(t *testing.T, n int) []*server {
	t.Helper()
	servers := make([]*server, n)
	for i := range servers {
		servers[i] = startServer(t, redisproc.Options{})
	}
	return servers
}

func (s *server) uptime() time.Duration {
	s.t.Helper()
	seconds, err := strconv.Atoi(s.Info("server", "uptime_in_seconds"))
	check(s.t, err)
	return time.Duration(seconds) * time.Second
}

func (s *server) waitUptime(d time.Duration) {
	s.t.Helper()
	for up := s.uptime(); up < d; up = s.uptime() {
		time.Sleep(max(200*time.Millisecond, d-up-time.Second))
	}
}

func (s *server) promote() { s.Do("replicaof", "no", "one") }

func (s *server) enableEviction() {
	s.Do("config", "set", "maxmemory-policy", "volatile-ttl")
	s.Do("config", "set", "maxmemory", "4mb")
}

func (s *server) restart(data redisproc.Data) {
	s.t.Helper()
	check(s.t, s.Restart(s.t.Context(), data))
}

// stepClock steps the clock and waits until the server uses the new time. Valkey 9
// can lag behind a step for a moment.
func (s *server) stepClock(by time.Duration) {
	s.t.Helper()
	check(s.t, s.StepClock(by))
	s.ahead += by
	poll.UntilWithBackoff(s.t, "the clock step", func() bool {
		const margin = 10 * time.Millisecond
		earliest := time.Now().Add(s.ahead - margin)
		now := s.Time()
		return now.After(earliest) && now.Before(time.Now().Add(s.ahead+margin))
	})
}

const markerKey = "quorumlock:marker"

// A marker is a parsed marker key.
type marker struct {
	id        int64
	run, data string
	wait      time.Duration
	nodes     int
}

// marker returns the server's marker, which must exist.
func (s *server) marker() (m marker) {
	s.t.Helper()
	value := s.Do("get", markerKey)
	if _, err := fmt.Sscanf(value, "1 %d %s %s %d %d", &m.id, &m.run, &m.data, &m.wait, &m.nodes); err != nil {
		s.t.Fatalf("marker %q: %v", value, err)
	}
	m.wait *= time.Millisecond
	return m
}

// waitMarkerAge waits until the server's marker is at least d old.
func (s *server) waitMarkerAge(d time.Duration) {
	s.t.Helper()
	id := s.marker().id
	poll.UntilWithBackoff(s.t, "the marker to age", func() bool {
		ttl, err := strconv.ParseInt(s.Do("pttl", markerKey), 10, 64)
		check(s.t, err)
		return id-ttl >= d.Milliseconds()
	})
}

// newProxy returns a proxy for s that is recording requests.
func newProxy(t *testing.T, s *server) *redisproc.Proxy {
	t.Helper()
	p := redisproc.ProxyForTest(t, s.Addr())
	p.Record()
	return p
}

// waitRequest waits until p has recorded a command with the given argument.
func waitRequest(t *testing.T, p *redisproc.Proxy, key string) {
	t.Helper()
	poll.UntilWithBackoff(t, "a command on "+key, func() bool {
		return slices.ContainsFunc(p.Recorded(), func(r redisproc.Request) bool { return r.Mentions(key) })
	})
}

// isPolicyRead reports whether r is the INFO that a client adds to a batch once a second.
func isPolicyRead(r redisproc.Request) bool { return r.Name() == "info" && r.Mentions("memory") }

// startInfoProxy returns the address of a proxy that sends INFO to other, and all other
// commands to s.
func startInfoProxy(t *testing.T, s, other *server) string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	var work sync.WaitGroup
	t.Cleanup(func() { listener.Close(); work.Wait() })
	work.Go(func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			work.Go(func() { relay(t.Context(), conn, s, other) })
		}
	})
	return listener.Addr().String()
}

// relay serves one client of startInfoProxy until a connection fails or ctx is done.
func relay(ctx context.Context, client net.Conn, s, other *server) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	context.AfterFunc(ctx, func() { client.Close() })
	conns, replies := map[*server]net.Conn{}, map[*server]*bufio.Reader{}
	for _, to := range []*server{s, other} {
		conn, err := net.Dial("tcp", to.Addr())
		if err != nil {
			return
		}
		defer conn.Close()
		conns[to], replies[to] = conn, bufio.NewReader(conn)
	}
	for requests := bufio.NewReader(client); ; {
		request, err := proto.Read(requests)
		if err != nil {
			return
		}
		to := s
		if words, _ := proto.ReadStrings(request); strings.EqualFold(words[0], "info") {
			to = other
		}
		io.WriteString(conns[to], request)
		reply, err := proto.Read(replies[to])
		if err != nil {
			return
		}
		io.WriteString(client, reply)
	}
}

func nodeAt(addr string) redlock.Node { return nodeWaiting(patience, addr) }

func nodeWaiting(dialTimeout time.Duration, addr string) redlock.Node {
	return redlock.Redis(&redis.Options{Addr: addr, DialTimeout: dialTimeout})
}

func nodesOf(servers ...*server) (nodes []redlock.Node) {
	for _, s := range servers {
		nodes = append(nodes, nodeAt(s.Addr()))
	}
	return nodes
}

// An endpoint is a stable name for a server that can be replaced, like the primary
// endpoint of a managed service.
type endpoint struct {
	name   string
	target atomic.Pointer[server] // if nil, new connections fail
	proxy  string                 // if not empty, the address through which the target is reached
}

var errUnreachable = errors.New("endpoint is unreachable")

func newEndpoint(s *server) *endpoint {
	e := &endpoint{name: s.Addr()}
	e.target.Store(s)
	return e
}

func (e *endpoint) node() redlock.Node {
	dial := func(ctx context.Context, network, _ string) (net.Conn, error) {
		s := e.target.Load()
		if s == nil {
			return nil, errUnreachable
		}
		return new(net.Dialer).DialContext(ctx, network, cmp.Or(e.proxy, s.Addr()))
	}
	return redlock.Redis(&redis.Options{Addr: e.name, Dialer: dial, DialTimeout: patience})
}
