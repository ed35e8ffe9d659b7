package redisnode

import (
	"context"
	_ "embed" // for the script
	"errors"
	"fmt"
	"net"
	"net/http/httptrace"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/internal/lockmode"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/rediserr"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// A host name can move to a new server while the old one stays up. New processes then
// lock on the new server, so running ones must follow. With Config.Strict or
// Config.BestEffort, a connection that carries locks therefore repeats the lookup, and
// ends once the name leads to another master. The lane then reconnects as after any
// failover, and Fair's subscription follows the lane.
//
// This is a safety net, not a way to migrate. It misses the names of sentinels and seeds,
// and protects locks only if DNS caches expire in time; see docs/servers.md.

// lookupInterval is the time between lookups. It adds to the overlap of two masters.
var lookupInterval = 2 * time.Second

// A dialTrace records the last lookup of a dialer that passes its context to package net.
type dialTrace struct {
	mu      sync.Mutex // guards the fields below
	host    string
	addrs   []netip.Addr // the answers since host's lookup began
	pending int          // unfinished lookups
	mixed   bool         // addrs may include the answer for another name
}

// attach returns a context whose lookups t records. Despite its name, httptrace is the
// only access to the hooks of package net.
func (t *dialTrace) attach(ctx context.Context) context.Context {
	return httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		DNSStart: func(info httptrace.DNSStartInfo) {
			t.mu.Lock()
			defer t.mu.Unlock()
			t.host, t.addrs, t.mixed = info.Host, nil, t.pending > 0
			t.pending++
		},
		DNSDone: func(info httptrace.DNSDoneInfo) {
			t.mu.Lock()
			defer t.mu.Unlock()
			t.pending--
			for _, a := range info.Addrs {
				ip, _ := netip.AddrFromSlice(a.IP)
				t.addrs = append(t.addrs, normalizeIP(ip))
			}
		},
	})
}

// findHost returns the host name that may have led the dialer from addr to remote, or ""
// if there is none. listed reports that the dialer found remote by looking up that name.
func (t *dialTrace) findHost(addr string, remote netip.AddrPort) (host string, listed bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	// A Sentinel client does not reveal the master's address, but dials it last.
	if slices.Contains(t.addrs, remote.Addr()) && (addr == failoverAddr || strings.HasPrefix(addr, t.host+":")) {
		return t.host, !t.mixed
	}
	host, port, err := net.SplitHostPort(addr)
	if err != nil || !remote.IsValid() || port != strconv.Itoa(int(remote.Port())) { // a Unix socket or a tunnel
		return "", false
	}
	if _, err := netip.ParseAddr(host); err == nil {
		return "", false
	}
	return host, false
}

// remoteAddr returns the address of socket's peer, which is invalid unless it uses TCP.
func remoteAddr(socket net.Conn) netip.AddrPort {
	tcp, _ := socket.RemoteAddr().(*net.TCPAddr)
	addr := tcp.AddrPort()
	return netip.AddrPortFrom(normalizeIP(addr.Addr()), addr.Port())
}

func normalizeIP(ip netip.Addr) netip.Addr { return ip.Unmap().WithZone("") }

// A hostWatch repeats the lookup of one connection's host name.
type hostWatch struct {
	node *redisNode
	conn *redisConn
	host string

	ctx    context.Context // canceled when the connection is closed, or with a *movedError
	cancel context.CancelCauseFunc

	// Only run uses the fields below.
	reported         bool         // the failure of the current move has been reported
	resolvedToServer bool         // an answer has had the connection's address, so it is not a tunnel's
	serverAddrs      []netip.Addr // addresses that lead to the connection's server, starting with its own
}

// newHostWatch adds a watch to c, whose dialer t has traced. It returns nil if c needs none.
func (n *redisNode) newHostWatch(c *redisConn, t *dialTrace) *hostWatch {
	if !n.mode.AllowsFailover() {
		return nil
	}
	remote := remoteAddr(c.socket)
	host, listed := t.findHost(c.addr, remote)
	if host == "" {
		return nil
	}
	w := &hostWatch{node: n, conn: c, host: host, resolvedToServer: listed, serverAddrs: []netip.Addr{remote.Addr()}}
	w.ctx, w.cancel = context.WithCancelCause(context.Background())
	c.background.add(w.run)
	return w
}

// foundMove returns the move that w has found, or nil. w may be nil.
func (w *hostWatch) foundMove() *movedError {
	if w == nil || w.ctx.Err() == nil {
		return nil
	}
	moved, _ := context.Cause(w.ctx).(*movedError)
	return moved
}

func (w *hostWatch) run(ctx context.Context) {
	defer context.AfterFunc(ctx, func() { w.cancel(nil) })()
	if !w.resolvedToServer {
		w.nameLeftServer() // the first answer must precede the move
	}
	for {
		select {
		case <-time.After(lookupInterval):
		case <-w.ctx.Done():
			return
		}
		if !w.nameLeftServer() {
			continue
		}
		if moved := w.confirmMove(); moved != nil {
			w.cancel(moved)
			return
		}
	}
}

// nameLeftServer looks up the name, and reports whether the answer has lost every address of
// the connection's server. If the lookup fails, it returns false.
func (w *hostWatch) nameLeftServer() bool {
	ctx, cancel := context.WithTimeout(w.ctx, w.node.opts.DialTimeout)
	defer cancel()
	answer, err := net.DefaultResolver.LookupNetIP(ctx, "ip", w.host)
	if err != nil {
		return false
	}
	if slices.ContainsFunc(answer, func(ip netip.Addr) bool { return slices.Contains(w.serverAddrs, normalizeIP(ip)) }) {
		w.resolvedToServer, w.reported = true, false
		return false
	}
	return w.resolvedToServer
}

// confirmMove connects as a new process would. It returns nil unless that reaches a
// master that may differ from the connection's server, and reports it if that reaches no
// master at all.
func (w *hostWatch) confirmMove() *movedError {
	conn, err := w.node.Connect(w.ctx, w.conn.limit)
	if err != nil {
		w.reportFailure(err)
		return nil
	}
	defer conn.Close()
	next := conn.(*redisConn)
	old, to := w.conn.peer, remoteAddr(next.socket).Addr()
	identified := hasOwnRunID(old) && hasOwnRunID(next.peer)
	switch {
	case next.peer.Replica || next.sentinel:
		w.reportFailure(errors.New("the new server is not a master"))
		return nil
	case !identified && slices.Contains(w.serverAddrs, to):
		return nil
	case identified && next.peer.RunID == old.RunID:
		if !slices.Contains(w.serverAddrs, to) {
			w.serverAddrs = append(w.serverAddrs, to)
		}
		return nil
	}
	return &movedError{host: w.host, from: w.serverAddrs[0], to: to, replaced: identified}
}

// reportFailure reports that cause keeps the connection from following its name. It does
// so once, until the name has returned to the connection's server.
func (w *hostWatch) reportFailure(cause error) {
	if !w.reported && w.ctx.Err() == nil && w.node.onFailedMove != nil {
		w.reported = true
		w.node.onFailedMove(fmt.Errorf("host name %s has left %v, but this client cannot follow and still locks there, "+
			"so a lock can get two holders%s: %w", w.host, w.serverAddrs[0], rediserr.SeeMoving, cause))
	}
}

// OnFailedMove makes the node call report when a connection cannot follow its host name.
// report must not block. OnFailedMove must be called after [Bind], and before the node is used.
func (n *redisNode) OnFailedMove(report func(error)) { n.onFailedMove = report }

// hasOwnRunID reports whether p.RunID tells p's process from others.
func hasOwnRunID(p node.Peer) bool { return p.RunID != "" && !p.Proxied }

// A movedError ends a connection whose host name leads elsewhere.
type movedError struct {
	host     string
	from, to netip.Addr
	replaced bool // the server is known to be another one
}

func (e *movedError) Error() string {
	return fmt.Sprintf("host name %s has moved from %v to %v", e.host, e.from, e.to)
}

//go:embed retire.lua
var retireSource string

// closeAfterMove ends the connection after the replies to earlier requests, and sets those of the
// unsent batch to Unknown. It returns the connection's error.
//
// With Config.Strict, it also invalidates the marker of a server that was replaced. That
// stops the grants to processes that have not moved yet, and makes even a new process
// quarantine the server if the name moves back. leave does not wait for the reply, because
// the old server may hang, and a failure changes nothing.
func (c *redisConn) closeAfterMove(moved *movedError, batch []*node.Op) error {
	c.roundTrip(func(b []byte) []byte {
		if c.mode == lockmode.Strict && moved.replaced {
			b = appendCommand(b, "eval", retireSource, "1", c.keys.slotKey())
		}
		return b
	}, func() error { return moved })
	err := c.closeReason()
	for _, op := range batch {
		op.Reply = node.Reply{Vote: quorum.Unknown, Err: err, Nothing: op.Kind == node.OpRelease}
	}
	return err
}
