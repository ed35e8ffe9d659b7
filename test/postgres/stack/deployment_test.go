package stack

import (
	"context"
	"database/sql"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/harness/pgproc"
	"github.com/quorumlock/quorumlock/internal/harness/poll"
	"github.com/quorumlock/quorumlock/internal/harness/proc"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
)

// waitTimeout is how long the test waits for any one step.
const waitTimeout = time.Minute

// A deployment has three zones, each with one lock node and one instance.
type deployment struct {
	nodes     []*redis.Client
	db        *sql.DB // bypasses PgBouncer
	instances []*instance
	client    *http.Client

	// A handler that waits at the gate sends a channel here, and continues when
	// that is closed.
	waiting chan chan struct{}
}

// An instance is a process that runs the service.
type instance struct {
	url     string
	process *proc.Process
	log     *proc.Log
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// deploy starts all servers, then all instances at once, and waits until they
// are ready.
func deploy(t *testing.T) *deployment {
	redisproc.Require(t)
	pgproc.RequireBouncer(t)
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	d := &deployment{
		client:  &http.Client{Timeout: waitTimeout, Transport: &http.Transport{MaxIdleConnsPerHost: workers}},
		waiting: make(chan chan struct{}),
	}
	for range 3 {
		server, err := redisproc.Start(ctx, redisproc.Options{})
		must(t, err)
		client := redis.NewClient(&redis.Options{Addr: server.Addr()})
		t.Cleanup(func() { client.Close(); server.Close() })
		d.nodes = append(d.nodes, client)
	}
	gate := httptest.NewServer(http.HandlerFunc(d.serveGate))
	t.Cleanup(gate.Close)
	env := append(os.Environ(), "STACK_DATABASE="+d.startDatabase(ctx, t), "STACK_GATE="+gate.URL)

	stdin, startSignal, err := os.Pipe()
	must(t, err)
	defer stdin.Close()
	defer startSignal.Close()
	for zone := range d.nodes {
		d.instances = append(d.instances, startInstance(t, append(env, "STACK_NODES="+d.nodesFrom(t, zone)), stdin))
	}
	for _, in := range d.instances {
		must(t, in.process.WaitReady(ctx, in.log))
	}
	startSignal.Close()
	for _, in := range d.instances {
		poll.UntilWithBackoff(t, "an instance is ready", func() bool {
			status, _ := d.get(t, in.url+"/readyz")
			return status == http.StatusOK
		})
	}
	return d
}

// startDatabase starts PostgreSQL and PgBouncer, and returns PgBouncer's DSN.
func (d *deployment) startDatabase(ctx context.Context, t *testing.T) string {
	server, err := pgproc.Start(ctx)
	must(t, err)
	t.Cleanup(func() { server.Close() })
	bouncer, err := server.Pool(ctx, "transaction")
	must(t, err)
	t.Cleanup(func() { bouncer.Close() })
	d.db, err = sql.Open("pgx", server.DSN("postgres"))
	must(t, err)
	t.Cleanup(func() { d.db.Close() })
	_, err = d.db.ExecContext(ctx, schema)
	must(t, err)
	return bouncer.DSN("postgres")
}

// nodesFrom returns the node list of an instance in zone. The other zones are a
// round trip of 2 ms away.
func (d *deployment) nodesFrom(t *testing.T, zone int) string {
	var addrs []string
	for i, node := range d.nodes {
		addr := node.Options().Addr
		if i != zone {
			proxy := redisproc.ProxyForTest(t, addr)
			proxy.Away(2 * time.Millisecond)
			addr = proxy.Addr()
		}
		addrs = append(addrs, addr)
	}
	return strings.Join(addrs, ",")
}

func startInstance(t *testing.T, env []string, stdin *os.File) *instance {
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	must(t, err)
	defer listener.Close()
	socket, err := listener.File()
	must(t, err)
	defer socket.Close()
	program, err := os.Executable()
	must(t, err)
	in := &instance{url: "http://" + listener.Addr().String(), log: proc.NewLog(connectedMessage)}
	cmd := exec.Command(program)
	cmd.Env, cmd.Stdin, cmd.Stderr, cmd.ExtraFiles = env, stdin, in.log, []*os.File{socket}
	in.process, err = proc.Start(cmd, syscall.SIGKILL)
	must(t, err)
	t.Cleanup(func() {
		in.process.Kill()
		if t.Failed() {
			t.Logf("output of %s:\n%s", in.url, in.log)
		}
	})
	return in
}

func (d *deployment) serveGate(_ http.ResponseWriter, r *http.Request) {
	open := make(chan struct{})
	select {
	case d.waiting <- open:
	case <-r.Context().Done():
	}
	select {
	case <-open:
	case <-r.Context().Done():
	}
}

func (d *deployment) get(t *testing.T, url string) (status int, body string) {
	t.Helper()
	resp, err := d.client.Get(url)
	must(t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	must(t, err)
	return resp.StatusCode, string(text)
}

// keyCounts returns the number of keys on each node.
func (d *deployment) keyCounts(t *testing.T) (counts [3]int64) {
	t.Helper()
	for i, node := range d.nodes {
		var err error
		counts[i], err = node.DBSize(t.Context()).Result()
		must(t, err)
	}
	return counts
}

// countOrders returns the number of orders whose body matches a LIKE pattern.
func (d *deployment) countOrders(t *testing.T, pattern string) (n int) {
	t.Helper()
	must(t, d.db.QueryRowContext(t.Context(), "SELECT count(*) FROM orders WHERE body LIKE $1", pattern).Scan(&n))
	return n
}
