// Package nodes runs Redis servers for tests and drills and injects faults into
// them. A server is a local process, a container, or one of the masters in
// docker-compose.cluster.yml.
package nodes

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
)

func init() {
	// Stop go-redis from logging every failed connection to a faulted server.
	redis.SetLogger(discardLogger{})
}

type discardLogger struct{}

func (discardLogger) Printf(context.Context, string, ...any) {}

// A Server controls a Redis server started by a [Backend]. Each method's action
// has taken effect by the time the method returns.
type Server interface {
	// Addr returns the server's address, which is stable across restarts.
	Addr() string
	// Peer returns the address at which other servers of the same backend reach
	// this server.
	Peer() string
	// Kill terminates the server with SIGKILL, even if it is paused.
	Kill(ctx context.Context) error
	// Restart kills the server if it is running, starts it again and waits
	// until it replies.
	Restart(ctx context.Context, data redisproc.Data) error
	// Pause suspends the server. Its connections stay open.
	Pause(ctx context.Context) error
	// Resume continues a paused server.
	Resume(ctx context.Context) error
	// Disconnect detaches the server from its network. It returns
	// [errors.ErrUnsupported] if the server uses the host's network.
	Disconnect(ctx context.Context) error
	// Connect undoes Disconnect and has the same restriction.
	Connect(ctx context.Context) error
	// Close terminates the server and removes its files. The exception is a
	// Compose master, which keeps running for reuse.
	Close(ctx context.Context) error
}

// Clocked is implemented by servers with an adjustable wall clock.
type Clocked interface {
	// StepClock moves the wall clock forward, or backward if by is negative.
	StepClock(by time.Duration) error
}

// A Backend starts servers.
type Backend interface {
	// Start starts a server. A durable server syncs each write to disk before
	// replying; otherwise persistence is disabled.
	Start(ctx context.Context, durable bool) (Server, error)
}

// A Node is a [Server] with an administrative client and an optional proxy for
// network faults.
type Node struct {
	Server
	Admin Direct // unrestricted client that bypasses Proxy

	Proxy *redisproc.Proxy // proxy in front of the server, or nil
	Far   time.Duration    // round-trip latency that Proxy adds when there is no fault

	// ProbeTimeout is how long a PING must go unanswered to confirm a fault. If
	// zero, it is 300ms.
	ProbeTimeout time.Duration

	fault     Fault  // current fault, or ""
	run       string // run ID before the last restart or flush
	hasCanary bool   // the canary key was written before the fault
}

// Of returns a Node for s.
func Of(s Server) *Node { return &Node{Server: s, Admin: Client(s.Addr())} }

// Relay starts a proxy in front of the node that adds the given latency to each
// round trip.
func (n *Node) Relay(by time.Duration) (err error) {
	if n.Proxy, err = redisproc.NewProxy(n.Addr()); err == nil {
		n.Far = by
		n.Proxy.Lag(by)
	}
	return err
}

// Way returns the address that clients should dial: the proxy's address if
// there is a proxy, and the server's otherwise.
func (n *Node) Way() string {
	if n.Proxy != nil {
		return n.Proxy.Addr()
	}
	return n.Addr()
}

// Start starts a server on b and returns it as a Node, which the caller must
// close.
func Start(ctx context.Context, b Backend, durable bool) (*Node, error) {
	s, err := b.Start(ctx, durable)
	if err != nil {
		return nil, err
	}
	return Of(s), nil
}

// readTimeout is the read timeout of a Direct client.
const readTimeout = 30 * time.Second

// Disconnect implements [Server]. It first closes and replaces n.Admin, because
// a connection that is open during the disconnect would linger on the server.
func (n *Node) Disconnect(ctx context.Context) error {
	if err := n.Admin.Close(); err != nil {
		return err
	}
	n.Admin = Client(n.Addr())
	return n.Server.Disconnect(ctx)
}

// Close closes the proxy, the administrative client and the server.
func (n *Node) Close(ctx context.Context) error {
	if n.Proxy != nil {
		n.Proxy.Close()
	}
	return errors.Join(n.Admin.Close(), n.Server.Close(ctx))
}

// Info returns a field of an INFO section, or "" if the field is missing.
func (n *Node) Info(ctx context.Context, section, field string) (string, error) {
	fields, err := n.Admin.Fields(ctx, section)
	return fields[field], err
}

// Refused returns the number of error replies with the given code, such as
// "OOM", that the server has sent since it started.
func (n *Node) Refused(ctx context.Context, code string) (int, error) {
	count, err := n.Info(ctx, "errorstats", "errorstat_"+code)
	if err != nil || count == "" {
		return 0, err
	}
	return strconv.Atoi(strings.TrimPrefix(count, "count="))
}

// Answers reports whether the server replies to PING on a new connection to
// [Node.Way] before ctx is done. A NOAUTH error counts as a reply.
func (n *Node) Answers(ctx context.Context) bool {
	err := n.withClient(func(d Direct) error { return d.Ping(ctx).Err() })
	return err == nil || strings.HasPrefix(err.Error(), "NOAUTH")
}

// Locks returns all keys on the server except fence counters and markers.
func (n *Node) Locks(ctx context.Context) ([]string, error) {
	locks, _, err := n.Admin.Keys(ctx, "")
	return locks, err
}

// Connections returns the number of client connections, excluding n.Admin's.
func (n *Node) Connections(ctx context.Context) (int, error) {
	list, err := n.Admin.ClientList(ctx).Result()
	return strings.Count(list, "\n") - 1, err
}

// waitReady waits until the server has loaded its data and replies to PING. The
// timeout per attempt starts short, because packets sent before a container's
// network is up may be lost.
func waitReady(ctx context.Context, addr string) error {
	c := Client(addr)
	defer c.Close()
	for timeout := 250 * time.Millisecond; ; {
		try, cancel := context.WithTimeout(ctx, timeout)
		err := c.Ping(try).Err()
		if try.Err() != nil {
			timeout *= 2
		}
		cancel()
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("wait for a reply from %s: %w: %w", addr, ctx.Err(), err)
		case <-time.After(10 * time.Millisecond):
		}
	}
}

// arguments returns the server's command-line options, except for its address.
// The short TCP keepalive makes the server drop dead clients quickly, such as
// one killed during a partition. Tests that count connections wait for this.
func arguments(durable bool) []string {
	args := []string{"--save", "", "--tcp-keepalive", "1"}
	if !durable {
		return append(args, "--appendonly", "no")
	}
	return append(args, "--appendonly", "yes", "--appendfsync", "always", "--no-appendfsync-on-rewrite", "no")
}
