package postgres

import (
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
)

// A message is one message of the PostgreSQL protocol.
type message struct {
	fromClient bool
	kind       byte
	body       string
}

// A proxy relays connections to servers in turn, and lets a test intercept each message.
type proxy struct {
	dsn    string
	resets atomic.Bool // whether dropping a client's message resets its connection instead of closing it

	mu     sync.Mutex // guards filter
	filter func(message) (deliver bool)
}

func newProxy(t *testing.T, servers ...string) *proxy {
	t.Helper()
	var sockets []string
	for _, dsn := range servers {
		config, err := pgconn.ParseConfig(dsn)
		must(t, err)
		_, socket := pgconn.NetworkAddress(config.Host, config.Port)
		sockets = append(sockets, socket)
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	p := &proxy{dsn: fmt.Sprintf("%s host=127.0.0.1 port=%d sslmode=disable", servers[0], listener.Addr().(*net.TCPAddr).Port)}
	var relays sync.WaitGroup
	t.Cleanup(func() {
		listener.Close()
		relays.Wait()
	})
	relays.Go(func() {
		for i := 0; ; i++ {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			defer client.Close()
			upstream, err := net.Dial("unix", sockets[i%len(sockets)])
			if err != nil {
				t.Error(err)
				return
			}
			relays.Go(func() { p.relay(upstream, client, true) })
			relays.Go(func() { p.relay(client, upstream, false) })
		}
	})
	return p
}

// intercept calls filter before each later message, possibly concurrently. If filter returns
// false, the proxy drops the message and closes its connection.
func (p *proxy) intercept(filter func(message) (deliver bool)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.filter = filter
}

func (p *proxy) allows(m message) bool {
	p.mu.Lock()
	filter := p.filter
	p.mu.Unlock()
	return filter == nil || filter(m)
}

func (p *proxy) relay(to, from net.Conn, fromClient bool) {
	defer to.Close()
	defer from.Close()
	for startup := fromClient; ; startup = false {
		header := make([]byte, 5)
		if startup { // has no type
			header = header[:4]
		}
		if _, err := io.ReadFull(from, header); err != nil {
			return
		}
		body := make([]byte, binary.BigEndian.Uint32(header[len(header)-4:])-4)
		if _, err := io.ReadFull(from, body); err != nil {
			return
		}
		if !p.allows(message{fromClient, header[0], string(body)}) {
			if fromClient && p.resets.Load() {
				from.(*net.TCPConn).SetLinger(0)
			}
			return
		}
		if _, err := to.Write(append(header, body...)); err != nil {
			return
		}
	}
}
