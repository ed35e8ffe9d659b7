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

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/rediserr"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// A host name can move to a new server while the old one stays up. New processes then lock on the new
// server, so running ones must follow. A lane's connection therefore repeats the DNS lookup, and ends
// once the name leads to another master. The lane then reconnects as after any failover, and Fair's
// subscription follows the lane.
//
// This is a safety net, not a way to migrate. It misses the names of sentinels and seeds, and
// protects locks only if DNS caches expire in time; see docs/servers.md.

// lookupInterval is the time between DNS lookups. It adds to the time that both masters are in use.
var lookupInterval = 2 * time.Second

// A dialTrace records the last DNS lookup of a dialer that passes its context to package net.
type dialTrace struct {
	mu      sync.Mutex   // guards the fields below
	host    string       // the name in the latest DNS lookup
	addrs   []netip.Addr // the addresses that DNS has returned since the lookup of host began
	pending int          // number of unfinished DNS lookups
	mixed   bool         // lookups overlapped, so addrs may include those of another name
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

// normalizeIP makes ip comparable, by removing its zone and any IPv4-in-IPv6 mapping.
func normalizeIP(ip netip.Addr) netip.Addr { return ip.Unmap().WithZone("") }

// A hostWatch repeats the DNS lookup of a connection's host name, to detect a move to another server.
type hostWatch struct {
	node *redisNode // opens the connections that confirm a move
	conn *redisConn // the watched connection
	host string     // the name that is looked up

	ctx    context.Context         // canceled when the connection is closed, or with a *movedError
	cancel context.CancelCauseFunc // cancels ctx

	// Only run uses the fields below.
	reported         bool         // onFailedMove has been called for the current move
	resolvedToServer bool         // host once resolved to conn's peer, which is thus not a tunnel
	serverAddrs      []netip.Addr // addresses of conn's server, starting with the one that conn uses
}

// newHostWatch adds a watch to c, whose dialer t has traced. It returns nil if c needs none.
func (n *redisNode) newHostWatch(c *redisConn, t *dialTrace) *hostWatch {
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

// foundMove returns the host name's move if w has confirmed one, and otherwise nil. w may be nil.
func (w *hostWatch) foundMove() *movedError {
	if w == nil || w.ctx.Err() == nil {
		return nil
	}
	moved, _ := context.Cause(w.ctx).(*movedError)
	return moved
}

// run looks up the name every lookupInterval, until ctx is done or it cancels w.ctx with a move.
func (w *hostWatch) run(ctx context.Context) {
	defer context.AfterFunc(ctx, func() { w.cancel(nil) })()
	if !w.resolvedToServer {
		w.nameLeftServer() // set resolvedToServer now, before the name can move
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

// nameLeftServer looks up the host name, and reports whether it once resolved to the connection's
// server but no longer does. If the lookup fails, it returns false.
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

// confirmMove connects as a new process would, and returns the move if that reaches a master that may
// differ from the connection's server. If it reaches no master, it calls reportFailure.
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

// reportFailure tells onFailedMove that cause keeps the connection from following its host name. It
// does so only once, until the name resolves to the connection's server again.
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

// hasOwnRunID reports whether p.RunID identifies a server process, and is not missing or a proxy's.
func hasOwnRunID(p node.Peer) bool { return p.RunID != "" && !p.Proxied }

// A movedError ends a connection whose host name leads elsewhere.
type movedError struct {
	host     string     // the name that has moved
	from, to netip.Addr // from is the connection's address; to is where the name leads now
	replaced bool       // run IDs prove that the new address leads to another server
}

func (e *movedError) Error() string {
	return fmt.Sprintf("host name %s has moved from %v to %v", e.host, e.from, e.to)
}

//go:embed retire.lua
var retireSource string

// closeAfterMove ends a connection whose host name has moved, after the replies to earlier pipelines.
// It sets the replies of the unsent batch to Unknown, and returns the connection's error.
//
// It also invalidates any marker on a server that was replaced. That stops the
// grants to processes that have not moved yet, and makes even a new process quarantine the server if
// the name moves back. It does not wait for that reply: the old server may hang, and a failure
// changes nothing.
func (c *redisConn) closeAfterMove(moved *movedError, batch []*node.Op) error {
	c.roundTrip(func(b []byte) []byte {
		if c.marked && moved.replaced {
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
