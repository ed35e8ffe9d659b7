package redisproc

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"strconv"
	"sync"
)

// A network relays the connections to the members of a group, so that it can
// separate one member from the other processes. Unlike a [Proxy], it forwards
// bytes and so supports replication, subscriptions and the cluster bus.
type network struct {
	ctx  context.Context // canceled by close
	end  context.CancelFunc
	work sync.WaitGroup

	mu       sync.Mutex    // guards the fields below
	isolated *Server       // nil without a partition
	id       string        // cluster node ID of isolated, if it has one
	healed   chan struct{} // closed when the partition ends
}

func newNetwork() *network {
	n := new(network)
	n.ctx, n.end = context.WithCancel(context.Background())
	return n
}

// close closes all listeners and connections, and waits for their goroutines.
func (n *network) close() {
	n.end()
	n.work.Wait()
}

// listen returns a listener that stays open until the network is closed.
func (n *network) listen() (l net.Listener, port string, err error) {
	if l, err = net.Listen("tcp", "127.0.0.1:0"); err != nil {
		return nil, "", err
	}
	n.work.Go(func() {
		<-n.ctx.Done()
		l.Close()
	})
	return l, strconv.Itoa(l.Addr().(*net.TCPAddr).Port), nil
}

// serve relays the connections of l to s, or to its cluster bus.
func (n *network) serve(l net.Listener, s *Server, bus bool) {
	n.work.Go(func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			n.work.Go(func() { n.relay(conn, s, bus) })
		}
	})
}

const (
	busPortOffset = 10000

	// A message on the cluster bus has its sender's node ID at these offsets.
	busSenderStart, busSenderEnd = 40, 80
)

// relay forwards one connection until either end closes it.
func (n *network) relay(from net.Conn, s *Server, bus bool) {
	ctx, cancel := context.WithCancel(n.ctx)
	defer cancel()
	context.AfterFunc(ctx, func() { from.Close() })

	in, port := bufio.NewReader(from), s.port
	var sender string
	var client bool
	if bus {
		header, err := in.Peek(busSenderEnd)
		if err != nil {
			return
		}
		sender, port = string(header[busSenderStart:]), port+busPortOffset
	} else {
		// A PING, the shortest first request, is as long as this prefix.
		first, err := in.Peek(len("*2\r\n$5\r\nhello"))
		if err != nil {
			return
		}
		client = bytes.HasSuffix(bytes.ToLower(first), []byte("hello"))
	}
	passes := func() bool { return client || n.waitHealed(ctx, s, sender) }
	if !passes() {
		return
	}
	to, err := new(net.Dialer).DialContext(ctx, "tcp", net.JoinHostPort("127.0.0.1", strconv.Itoa(port)))
	if err != nil {
		return
	}
	context.AfterFunc(ctx, func() { to.Close() })
	forward := func(dst io.Writer, src io.Reader) {
		defer cancel()
		for buf := make([]byte, 16<<10); ; {
			size, err := src.Read(buf)
			if !passes() {
				return
			}
			if _, writeErr := dst.Write(buf[:size]); err != nil || writeErr != nil {
				return
			}
		}
	}
	n.work.Go(func() { forward(from, to) })
	forward(to, in)
}

// waitHealed blocks while s or the cluster node sender is isolated. It returns
// false if ctx is done first.
func (n *network) waitHealed(ctx context.Context, s *Server, sender string) bool {
	n.mu.Lock()
	cut, healed := n.isolated == s || sender != "" && sender == n.id, n.healed
	n.mu.Unlock()
	if !cut {
		return true
	}
	select {
	case <-healed:
		return true
	case <-ctx.Done():
		return false
	}
}

// Isolate silently holds all traffic between master and the group's other
// processes until Heal is called. Clients can still reach master at its own
// address, and at the announced one if their first command is HELLO, as in
// go-redis. The group must be Partitionable, and not already partitioned.
func (g *group) Isolate(ctx context.Context, master *Server) error {
	n := g.network
	if n == nil {
		return errors.New("isolate: the group is not Partitionable")
	}
	var id reply
	if master.busPort != "" {
		var err error
		if id, err = master.do(ctx, "CLUSTER", "MYID"); err != nil {
			return err
		}
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.isolated != nil {
		return errors.New("isolate: the group is already partitioned")
	}
	n.isolated, n.id, n.healed = master, id.text, make(chan struct{})
	return nil
}

// Heal ends the partition, if there is one, and delivers the held traffic.
func (g *group) Heal() {
	n := g.network
	if n == nil {
		return
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.isolated != nil {
		close(n.healed)
		n.isolated, n.id = nil, ""
	}
}

// startRelayed is like startServer, but makes the server announce ports of n.
func (n *network) startRelayed(ctx context.Context, o Options, m memberOptions) (*Server, error) {
	if m.certs != nil {
		return nil, errors.New("a Partitionable group cannot use TLS")
	}
	var data, bus net.Listener
	var err error
	if data, m.relayPort, err = n.listen(); err != nil {
		return nil, err
	}
	o.Args = append(o.Args, "--replica-announce-port", m.relayPort)
	if o.Cluster {
		if bus, m.busPort, err = n.listen(); err != nil {
			return nil, err
		}
		o.Args = append(o.Args, "--cluster-announce-port", m.relayPort, "--cluster-announce-bus-port", m.busPort)
	}
	s, err := startServer(ctx, o, m)
	if err != nil {
		return nil, err
	}
	n.serve(data, s, false)
	if o.Cluster {
		n.serve(bus, s, true)
	}
	return s, nil
}
