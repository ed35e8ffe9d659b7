package markers

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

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

// serverVersion returns the major, minor and patch version of the server program.
var serverVersion = sync.OnceValues(func() ([]int, error) {
	program, err := redisproc.Find()
	if err != nil {
		return nil, err
	}
	out, err := exec.Command(program, "--version").Output()
	if err != nil {
		return nil, err
	}
	_, text, _ := strings.Cut(string(out), " v=")
	v := make([]int, 3)
	_, err = fmt.Sscanf(text, "%d.%d.%d", &v[0], &v[1], &v[2])
	return v, err
})

// serverBefore reports whether the server program is older than the given version.
func serverBefore(t *testing.T, version ...int) bool {
	t.Helper()
	redisproc.Require(t)
	v, err := serverVersion()
	check(t, err)
	return slices.Compare(v, version) < 0
}

// parallel marks t as parallel, or skips it if no server supports Strict.
func parallel(t *testing.T) {
	t.Helper()
	if serverBefore(t, 6, 2, 7) {
		t.Skip("Config.Strict needs Redis 6.2.7 or later")
	}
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

func (s *server) waitUptime(d time.Duration) {
	s.t.Helper()
	for {
		seconds, err := strconv.Atoi(s.Info("server", "uptime_in_seconds"))
		check(s.t, err)
		if time.Duration(seconds)*time.Second >= d {
			return
		}
		time.Sleep(max(200*time.Millisecond, d-time.Duration(seconds+1)*time.Second))
	}
}

func (s *server) promote() { s.Do("replicaof", "no", "one") }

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
	p, err := redisproc.NewProxy(s.Addr())
	check(t, err)
	t.Cleanup(p.Close)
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

func nodeAt(addr string) redlock.Node {
	return redlock.Redis(&redis.Options{Addr: addr, DialTimeout: patience})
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
		return new(net.Dialer).DialContext(ctx, network, s.Addr())
	}
	return redlock.Redis(&redis.Options{Addr: e.name, Dialer: dial, DialTimeout: patience})
}
