package embedded

import (
	"fmt"
	"net"
	"strconv"
	"strings"
	"sync"

	"github.com/alicebob/miniredis/v2/server"
)

// identifyCommand is a synthetic command that passes a connection's client ID to Server.hook. It is
// inserted at the start of each connection's input. miniredis gives the hook only a server.Peer,
// but CLIENT KILL needs the underlying net.Conn in order to close it.
const identifyCommand = "REDLOCKBENCHCONNECTION"

// peers tracks the open connections of a Server.
type peers struct {
	mu     sync.Mutex             // guards the fields below
	last   int64                  // the client ID assigned most recently
	byID   map[int64]*peer        // the open connections, by client ID
	byPeer map[*server.Peer]*peer // the open connections, by miniredis' own handle for each
}

// A peer is an accepted connection. It is tracked until miniredis stops serving it.
type peer struct {
	net.Conn
	id       int64         // the reply to CLIENT ID
	preamble []byte        // unread part of the synthetic first command, which tells Server.hook the id
	killed   chan struct{} // closed by CLIENT KILL
	gone     chan struct{} // closed after the connection's last command has run
}

// Read returns the synthetic command that tells the server c's ID, and then the client's data.
func (c *peer) Read(b []byte) (int, error) {
	if len(c.preamble) > 0 {
		n := copy(b, c.preamble)
		c.preamble = c.preamble[n:]
		return n, nil
	}
	return c.Conn.Read(b)
}

// isKilled reports whether CLIENT KILL was sent for c.
func (c *peer) isKilled() bool {
	select {
	case <-c.killed:
		return true
	default:
		return false
	}
}

// register assigns conn a client ID, and returns a wrapper whose first command tells the server that ID.
func (ps *peers) register(conn net.Conn) net.Conn {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if ps.byID == nil {
		ps.byID, ps.byPeer = make(map[int64]*peer), make(map[*server.Peer]*peer)
	}
	ps.last++
	id := strconv.FormatInt(ps.last, 10)
	c := &peer{
		Conn:     conn,
		id:       ps.last,
		preamble: fmt.Appendf(nil, "*2\r\n$%d\r\n%s\r\n$%d\r\n%s\r\n", len(identifyCommand), identifyCommand, len(id), id),
		killed:   make(chan struct{}),
		gone:     make(chan struct{}),
	}
	ps.byID[c.id] = c
	return c
}

// identify associates p with the connection that has the given ID. It reports false if the ID is
// unknown or p is already identified, which means that a client sent identifyCommand itself.
func (ps *peers) identify(p *server.Peer, id string) bool {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	n, err := strconv.ParseInt(id, 10, 64)
	c := ps.byID[n]
	if err != nil || c == nil || ps.byPeer[p] != nil {
		return false
	}
	ps.byPeer[p] = c
	p.OnDisconnect(func() { // called after the last command of the peer has run
		ps.mu.Lock()
		delete(ps.byID, c.id)
		delete(ps.byPeer, p)
		ps.mu.Unlock()
		close(c.gone)
	})
	return true
}

// lookup returns the connection of p. It returns nil for the internal peer that
// miniredis uses to run commands from scripts.
func (ps *peers) lookup(p *server.Peer) *peer {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	return ps.byPeer[p]
}

// client implements the CLIENT subcommands that miniredis lacks, and reports whether it handled sub.
func (ps *peers) client(p *server.Peer, self *peer, sub string, args []string) bool {
	switch {
	case sub == "ID" && len(args) == 0:
		p.WriteInt(int(self.id))
	case sub == "INFO" && len(args) == 0:
		p.WriteBulk(fmt.Sprintf("id=%d addr=%s laddr=%s name=%s", self.id, self.RemoteAddr(), self.LocalAddr(), p.ClientName))
	case sub == "SETINFO" && len(args) == 2:
		p.WriteOK()
	case sub == "KILL" && len(args) == 2 && strings.EqualFold(args[0], "ID"):
		id, err := strconv.ParseInt(args[1], 10, 64)
		if err != nil || id < 1 {
			p.WriteError("ERR client-id should be greater than 0")
			return true
		}
		p.WriteInt(ps.kill(self, id))
	default:
		return false
	}
	return true
}

// kill closes the connection with the given ID and waits until none of its
// commands can run. It returns the number of connections closed, 0 or 1.
//
// The by argument is the connection that sent CLIENT KILL. Like Redis, kill
// never closes the sender. It stops waiting if the sender is itself killed.
func (ps *peers) kill(by *peer, id int64) int {
	ps.mu.Lock()
	victim := ps.byID[id]
	if victim == nil || victim == by {
		ps.mu.Unlock()
		return 0
	}
	if !victim.isKilled() {
		close(victim.killed)
	}
	ps.mu.Unlock()
	victim.Close()
	select {
	case <-victim.gone:
	case <-by.killed: // avoids a deadlock when two connections kill each other
	}
	return 1
}
