// Package embedded is a Redis server inside a program: for trying a lock where no
// Redis is installed. It shows that things work, not how fast they are.
package embedded

import (
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"os"
	"runtime/debug"
	"strings"
	"sync"
	"time"

	"github.com/alicebob/miniredis/v2"
	"github.com/alicebob/miniredis/v2/server"
)

// Tick is how often the keys of an embedded server grow older. A key
// may have been set just before, so a node's timer runs ahead by as much.
const Tick = 5 * time.Millisecond

// Server is a Redis server in this process: miniredis, with the answers it
// lacks and that tell a locker whom it reached (INFO, CLIENT ID) and that
// nothing of an old connection is still to come (CLIENT KILL).
type Server struct {
	mini     *miniredis.Miniredis
	server   *server.Server // its own, which it forgets when it is closed
	listener net.Listener
	runID    string
	started  time.Time
	peers    peers
	stop     chan struct{}
	running  sync.WaitGroup // the goroutines of accept and expireKeys; close waits
}

// Options say what Start starts. The zero value is a new server on a free port of
// the loopback interface.
type Options struct {
	// Addr is the TCP address to listen on, for one that comes back where it was.
	Addr string

	// Uptime is how long it says that it has been up when it starts. One that never
	// ran before has nothing to forget, and a locker need not wait for it to.
	Uptime time.Duration
}

// Start starts a server. The caller closes it.
func Start(o Options) (*Server, error) {
	if o.Addr == "" {
		o.Addr = "127.0.0.1:0"
	}
	id := make([]byte, 20)
	rand.Read(id) // never fails
	e := &Server{
		mini:    miniredis.NewMiniRedis(),
		runID:   hex.EncodeToString(id),
		started: time.Now().Add(-o.Uptime),
		stop:    make(chan struct{}),
	}
	// This is how miniredis starts without a listener of its own: connections
	// are accepted here, because a peer that it made of one cannot be closed.
	unused, err := e.mini.Dial()
	if err != nil {
		return nil, err
	}
	unused.Close()
	e.server = e.mini.Server()
	e.server.SetPreHook(e.hook)
	if e.listener, err = net.Listen("tcp", o.Addr); err != nil {
		e.mini.Close()
		return nil, err
	}
	e.running.Go(e.accept)
	e.running.Go(e.expireKeys)
	return e, nil
}

// Addr is the server's TCP address.
func (e *Server) Addr() *net.TCPAddr { return e.listener.Addr().(*net.TCPAddr) }

// Close ends the server and its connections, and returns when they are gone.
func (e *Server) Close() error {
	close(e.stop)
	err := e.listener.Close()
	e.running.Wait()
	e.mini.Close()
	return err
}

// accept serves connections until the listener is closed.
func (e *Server) accept() {
	for {
		conn, err := e.listener.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err == nil {
			e.server.ServeConn(e.peers.register(conn))
		}
	}
}

// expireKeys takes off every key's TTL the time that has passed, in steps of one tick
// at most. After a long pause of this process keys live longer than they
// should: that keeps a lock too long, while a large step would end locks that
// had only just been given.
func (e *Server) expireKeys() {
	ticker := time.NewTicker(Tick)
	defer ticker.Stop()
	last := time.Now()
	for {
		select {
		case <-e.stop:
			return
		case now := <-ticker.C:
			e.mini.FastForward(min(now.Sub(last), Tick))
			last = now
		}
	}
}

// hook answers what miniredis does not. True means that the command is done.
func (e *Server) hook(p *server.Peer, command string, args ...string) bool {
	if command == identifyCommand && len(args) == 1 {
		return e.peers.identify(p, args[0])
	}
	self := e.peers.lookup(p)
	if self != nil && self.dead() {
		// It was killed with commands of its own still buffered.
		return true
	}
	switch {
	case command == "INFO":
		p.WriteBulk(e.info())
		return true
	case command == "CLIENT" && len(args) > 0 && self != nil:
		return e.peers.client(p, self, strings.ToUpper(args[0]), args[1:])
	}
	return false
}

// info is the answer to INFO, whichever sections were asked for.
func (e *Server) info() string {
	return strings.ReplaceAll(fmt.Sprintf(`# Server
redis_version:7.2.0
server_name:miniredis
miniredis_version:%s
redis_mode:standalone
process_id:%d
run_id:%s
tcp_port:%d
uptime_in_seconds:%d
# Clients
connected_clients:%d
# Memory
maxmemory:0
maxmemory_policy:noeviction
# Replication
role:master
connected_slaves:0
master_replid:%[3]s
# Cluster
cluster_enabled:0
`, version(), os.Getpid(), e.runID, e.Addr().Port, int(time.Since(e.started).Seconds()), e.server.ClientsLen()), "\n", "\r\n")
}

// version is that of miniredis.
func version() string {
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, m := range info.Deps {
			if m.Path == "github.com/alicebob/miniredis/v2" {
				return m.Version
			}
		}
	}
	return "unknown"
}
