//go:build unix

package redlock

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"strconv"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/harness/proc"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
)

// These variables make TestProcessFrozenWhileConnecting act as the frozen process.
const frozenAddr, frozenAfter = "QUORUMLOCK_TEST_FROZEN_ADDR", "QUORUMLOCK_TEST_FROZEN_AFTER"

// handshakeWrites is the number of requests with which a client connects. The last
// reads the marker.
const handshakeWrites = 4

// A freezingConn stops the process after a given number of writes.
type freezingConn struct {
	net.Conn
	left *atomic.Int64
}

func (c freezingConn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	if c.left.Add(-1) == 0 {
		fmt.Println("freezing")
		syscall.Kill(os.Getpid(), syscall.SIGSTOP)
	}
	return n, err
}

func runFrozenProcess(t *testing.T, addr string) {
	var left atomic.Int64
	writes, _ := strconv.ParseInt(os.Getenv(frozenAfter), 10, 64)
	left.Store(writes)
	dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, addr)
		return freezingConn{conn, &left}, err
	}
	l := newServerLocker(t, []Node{Redis(&redis.Options{Addr: addr, Dialer: dial})}, Config{})
	<-l.ready
	if left.Load() > 0 {
		t.Fatalf("setup: the handshake has fewer than %d writes", writes)
	}
	if err := l.TryDo(t.Context(), fmt.Sprint("k", writes), func(context.Context, *Lease) error { return nil }); err != nil {
		t.Fatal(err)
	}
}

// A cloud function can be started ahead of its first request, and be frozen until then.
func TestProcessFrozenWhileConnecting(t *testing.T) {
	if addr := os.Getenv(frozenAddr); addr != "" {
		runFrozenProcess(t, addr)
		return
	}
	if testing.Short() {
		t.Skip("slow")
	}
	if redisproc.IsBefore(t, 7) {
		t.Skip("needs Redis 7") // the handshake of an older server has another length
	}
	server := startServer(t, redisproc.Options{})
	if err := InitUnused(t.Context(), []Node{server.node()}, Config{}); err != nil {
		t.Fatal(err)
	}
	proxy := proxyTo(t, server)
	proxy.Lag(50 * time.Millisecond) // the process stops before it has read the reply
	for writes := 1; writes <= handshakeWrites; writes++ {
		cmd := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
		cmd.Env = append(os.Environ(), frozenAddr+"="+proxy.Addr(), fmt.Sprint(frozenAfter, "=", writes))
		r, w, err := os.Pipe()
		if err != nil {
			t.Fatal(err)
		}
		defer r.Close()
		cmd.Stdout = w
		p, err := proc.Start(cmd, syscall.SIGKILL)
		w.Close()
		if err != nil {
			t.Fatal(err)
		}
		defer p.Kill()
		output := bufio.NewScanner(r)
		if !output.Scan() || output.Text() != "freezing" {
			output.Scan()
			t.Fatalf("setup: process %d did not freeze: %s", writes, output.Text())
		}
		defer func() {
			if err := p.Wait(); err != nil {
				output.Scan()
				output.Scan()
				t.Errorf("frozen after write %d: %v: %s", writes, err, output.Text())
			}
		}()
		defer proc.Continue(p.OS())
	}
	time.Sleep(7 * time.Second) // longer than every timeout of the handshake
}
