package redisnode_test

import (
	"bufio"
	"context"
	"crypto/tls"
	"encoding/binary"
	"flag"
	"fmt"
	"io"
	"net"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/poll"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/internal/harness/testcert"
	"github.com/quorumlock/quorumlock/redlock/internal/redisnode"
)

// No test of this package reaches a real name server.
func init() {
	flag.DurationVar(redisnode.LookupInterval, "lookup.interval", 20*time.Millisecond, "time between lookups of a host name")
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		client, server := net.Pipe()
		go serveDNS(server)
		return client, nil
	}}
}

var (
	hosts     sync.Map // from name to *host
	hostCount atomic.Int32
)

// A host is a name in the tests' DNS. All its addresses use the same port.
type host struct {
	t       *testing.T
	name    string
	port    string
	tls     *tls.Config  // if not nil, the addresses accept only TLS
	lookups atomic.Int32 // queries for IPv4 addresses
	accepts atomic.Int32 // connections to any address
	answer  atomic.Pointer[func() (ips []string, code byte)]
}

const (
	oldIP, newIP, thirdIP = "127.0.0.2", "127.0.0.3", "127.0.0.4"

	serverFailure, noSuchName, noReply = 2, 3, 255 // codes of an answer
)

func newHost(t *testing.T) *host {
	h := &host{t: t, name: fmt.Sprintf("locks%d.test", hostCount.Add(1)), port: "0"}
	h.point(oldIP)
	hosts.Store(h.name, h)
	return h
}

func (h *host) addr() string { return net.JoinHostPort(h.name, h.port) }

func (h *host) answerWith(f func() ([]string, byte)) { h.answer.Store(&f) }

func (h *host) point(ips ...string) { h.answerWith(func() ([]string, byte) { return ips, 0 }) }

func (h *host) waitLookups(n int32) {
	h.t.Helper()
	n += h.lookups.Load()
	poll.Until(h.t, "lookups", func() bool { return h.lookups.Load() >= n })
}

// serve relays the connections to ip to s. Servers listen only on 127.0.0.1, so they
// cannot share a port themselves.
func (h *host) serve(ip string, s *redisproc.TestServer) {
	h.t.Helper()
	h.relay(ip, s.Addr())
}

// relay is like serve for the server at addr.
func (h *host) relay(ip, addr string) {
	h.t.Helper()
	l, err := net.Listen("tcp", net.JoinHostPort(ip, h.port))
	if err != nil {
		h.t.Skipf("need another loopback address: %v", err)
	}
	_, h.port, _ = net.SplitHostPort(l.Addr().String())
	if h.tls != nil {
		l = tls.NewListener(l, h.tls)
	}
	acceptAll(h.t, l, func(client net.Conn) {
		h.accepts.Add(1)
		server, err := net.Dial("tcp", addr)
		if err != nil {
			return
		}
		var requests sync.WaitGroup
		defer requests.Wait()
		requests.Go(func() {
			io.Copy(server, client)
			server.Close()
		})
		io.Copy(client, server)
		client.Close()
	})
}

// acceptAll calls handle for each connection to l, until the test ends.
func acceptAll(t *testing.T, l net.Listener, handle func(net.Conn)) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	t.Cleanup(func() {
		l.Close()
		cancel()
		running.Wait()
	})
	running.Go(func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			running.Go(func() {
				defer conn.Close()
				defer context.AfterFunc(ctx, func() { conn.Close() })()
				handle(conn)
			})
		}
	})
}

// useTLS gives h a certificate that is valid only for its name, and returns a client
// configuration that trusts it.
func (h *host) useTLS() *tls.Config {
	cert, err := testcert.SelfSigned(h.name)
	check(h.t, err)
	h.tls = &tls.Config{Certificates: []tls.Certificate{cert.TLS()}}
	return &tls.Config{RootCAs: cert.Pool()}
}

// startSentinel returns the address of a fake sentinel on ip that announces the given
// master. A real one would look up a host name in the system's DNS.
func startSentinel(t *testing.T, ip, master, port string) string {
	l, err := net.Listen("tcp", net.JoinHostPort(ip, "0"))
	check(t, err)
	acceptAll(t, l, func(conn net.Conn) {
		for r := bufio.NewReader(conn); ; {
			var n, size int
			if _, err := fmt.Fscanf(r, "*%d\r\n", &n); err != nil {
				return
			}
			var command string
			for range n {
				fmt.Fscanf(r, "$%d\r\n", &size)
				word := make([]byte, size+2)
				io.ReadFull(r, word)
				command += strings.ToLower(string(word[:size])) + " "
			}
			switch {
			case strings.HasPrefix(command, "sentinel get-master-addr-by-name"):
				fmt.Fprintf(conn, "*2\r\n$%d\r\n%s\r\n$%d\r\n%s\r\n", len(master), master, len(port), port)
			case strings.HasPrefix(command, "sentinel "):
				io.WriteString(conn, "*0\r\n")
			case strings.HasPrefix(command, "subscribe "):
			default:
				io.WriteString(conn, "-ERR unknown command\r\n")
			}
		}
	})
	return l.Addr().String()
}

// serveDNS answers one query, in the format of DNS over TCP.
func serveDNS(conn net.Conn) {
	defer conn.Close()
	var size uint16
	binary.Read(conn, binary.BigEndian, &size)
	query := make([]byte, size)
	if _, err := io.ReadFull(conn, query); err != nil || size == 0 {
		return
	}
	var labels []string
	end := 12 // the length of the header
	for ; query[end] != 0; end += 1 + int(query[end]) {
		labels = append(labels, string(query[end+1:][:query[end]]))
	}
	kind := query[end+2]
	const typeA = 1
	ips, code := []string(nil), byte(noSuchName)
	if h, ok := hosts.Load(strings.Join(labels, ".")); ok {
		ips, code = (*h.(*host).answer.Load())()
		if kind == typeA {
			h.(*host).lookups.Add(1)
		}
	}
	if code == noReply {
		io.Copy(io.Discard, conn)
		return
	}
	reply := append([]byte{query[0], query[1], 0x85, 0x80 | code, 0, 1, 0, 0, 0, 0, 0, 0}, query[12:end+5]...)
	for _, text := range ips {
		if ip := netip.MustParseAddr(text); ip.Is4() == (kind == typeA) {
			reply[7]++
			reply = append(append(reply, 0xc0, 12, 0, kind, 0, 1, 0, 0, 0, 0, 0, byte(ip.BitLen()/8)), ip.AsSlice()...)
		}
	}
	conn.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(reply))), reply...))
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
