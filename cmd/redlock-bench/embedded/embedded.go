// Package embedded provides an in-process Redis server for trying out locks where Redis is not
// installed. It is suitable for demonstrations, not for measuring performance. It wraps miniredis,
// which calls a connection a peer, and passes each command to Server.hook before running it.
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

// Tick is the interval at which a [Server] decrements TTLs. A key set just
// before a tick can expire up to Tick early.
const Tick = 5 * time.Millisecond

// A Server is an in-process Redis server. It extends miniredis with the commands that a locker
// needs to identify the server and connection (INFO, CLIENT ID) and to discard the pending commands
// of an old connection (CLIENT KILL).
type Server struct {
	mini     *miniredis.Miniredis // stores the keys and runs most commands
	server   *server.Server       // mini's command dispatcher, saved because mini.Server returns nil after Close
	listener net.Listener         // accepts the clients' connections, which accept hands to server
	runID    string               // the run_id in INFO: random, so that a new Server looks like a restart
	started  time.Time            // the time from which INFO counts the uptime
	peers    peers                // the open connections, for CLIENT ID and CLIENT KILL
	longTTLs longTTLs             // handles TTLs above 100 years, which could overflow in miniredis
	stop     chan struct{}        // closed by Close, to end expireKeys
	running  sync.WaitGroup       // tracks accept and expireKeys; Close waits for both
}

// Options configures a [Server]. The zero value selects a free loopback port.
type Options struct {
	// Addr is the TCP address to listen on. Set it to restart a server at its
	// previous address. If empty, a free port on 127.0.0.1 is used.
	Addr string
}

// Start starts a server with no keys. The caller must close it.
func Start(o Options) (*Server, error) {
	if o.Addr == "" {
		o.Addr = "127.0.0.1:0"
	}
	id := make([]byte, 20)
	rand.Read(id) // never fails
	e := &Server{
		mini:    miniredis.NewMiniRedis(),
		runID:   hex.EncodeToString(id),
		started: time.Now(),
		stop:    make(chan struct{}),
	}
	// Dial starts miniredis without a listener. Server accepts connections itself, because
	// miniredis offers no way to close another peer's connection.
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

// Addr returns the TCP address that the server listens on.
func (e *Server) Addr() *net.TCPAddr { return e.listener.Addr().(*net.TCPAddr) }

// Close stops the server, closes its connections and waits for their handlers. It must be called only once.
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

// expireKeys subtracts the elapsed time from every TTL on each tick, until the server is closed.
// Each step is capped at Tick, so keys expire late after a long process pause. That is the safe
// direction: one large step could expire locks that were just acquired.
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

// hook implements the commands that miniredis lacks. If it returns false, miniredis runs the command.
func (e *Server) hook(p *server.Peer, command string, args ...string) bool {
	if command == identifyCommand && len(args) == 1 {
		return e.peers.identify(p, args[0])
	}
	self := e.peers.lookup(p)
	if self != nil && self.isKilled() {
		// Discard the buffered commands of a killed connection.
		return true
	}
	switch {
	case command == "INFO":
		p.WriteBulk(e.info())
		return true
	case command == "CLIENT" && len(args) > 0 && self != nil:
		return e.peers.client(p, self, strings.ToUpper(args[0]), args[1:])
	}
	return e.longTTLs.handle(e.server, p, command, args)
}

// info returns the reply to INFO. It always includes all sections.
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
master_replid2:0000000000000000000000000000000000000000
# Cluster
cluster_enabled:0
`, version(), os.Getpid(), e.runID, e.Addr().Port, int(time.Since(e.started).Seconds()), e.server.ClientsLen()), "\n", "\r\n")
}

// version returns the version of the miniredis module, or "unknown".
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
