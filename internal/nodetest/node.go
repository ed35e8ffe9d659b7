// Package nodetest has a node in memory, for tests: what it does with an operation is
// what a Redis server does, and it can be stopped, cut off, slowed, refused and
// restarted. All its time is package time's, so that it lives in the bubbles of
// testing/synctest too, together with the Locker that uses it.
package nodetest

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// Node implements [node.Node]. Its methods may be called concurrently.
type Node struct {
	name string

	mu      sync.Mutex // guards what follows
	does    Behaviour
	keys    Keys
	conns   map[int64]*conn
	lastID  int64
	run     int           // the number of its process
	data    int           // and of its data set
	booted  time.Time     // by its wall clock
	resume  chan struct{} // not nil while stopped
	waiting []*flight     // what has come and is not carried out, in order
	log     []node.Op
	noLog   bool
	asked   int
	kills   []int64
}

// Behaviour is how a node serves. The zero value is a healthy one that answers at once.
type Behaviour struct {
	Refuse error         // the answer to Connect
	Silent bool          // Connect gets no answer
	Late   time.Duration // before a flight is carried out
	Lag    time.Duration // between that and its answers
	Mute   int           // so many flights are carried out, and end their connections instead of an answer
	Fail   error         // the answer to every operation, which is not carried out

	NoKill       bool          // Kill is not permitted
	KillsNothing bool          // Kill says it has, and has not
	Shy          bool          // it tells neither its connections' ids nor what it is
	Is           node.Peer     // what it says of itself besides
	Step         time.Duration // how far its wall clock has been stepped
}

// New returns a node that has been up for a year, and so has a vote.
func New(name string) *Node {
	return &Node{name: name, keys: Keys{}, conns: map[int64]*conn{}, booted: time.Now().AddDate(-1, 0, 0)}
}

// String is the node's name.
func (n *Node) String() string { return n.name }

// CanSwap implements [node.Swapper].
func (n *Node) CanSwap() bool { return true }

// Set changes how the node serves from now on.
func (n *Node) Set(change func(*Behaviour)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	change(&n.does)
}

// Behaviour is how the node serves at present.
func (n *Node) Behaviour() Behaviour {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.does
}

// dialTimeout is how long Connect waits for a node that does not answer.
const dialTimeout = time.Second

// Connect implements [node.Node].
func (n *Node) Connect(ctx context.Context, limit time.Duration) (node.Conn, error) {
	return n.connect(ctx, limit, n.Way())
}

func (n *Node) connect(ctx context.Context, limit time.Duration, way *Way) (node.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	n.mu.Lock()
	slow := n.does.Late + n.does.Lag
	if n.lastID == 0 {
		slow = 0 // tests begin with nodes that are connected
	}
	n.mu.Unlock()
	if err := clock.Sleep(ctx, clock.System{}, slow); err != nil {
		return nil, err
	}
	for {
		n.mu.Lock()
		resume, silent, refuse := n.resume, n.does.Silent, n.does.Refuse
		if refuse == nil && resume == nil && !silent {
			break
		}
		n.mu.Unlock()
		if refuse != nil {
			return nil, refuse
		}
		if silent {
			resume = nil
		}
		select {
		case <-resume:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	defer n.mu.Unlock()
	n.lastID++
	c := newConn(n, way, n.peer(), limit)
	n.conns[n.lastID] = c
	return c, nil
}

// peer is what the node says to its last connection. n.mu is held.
func (n *Node) peer() node.Peer {
	if n.does.Shy {
		return node.Peer{}
	}
	p := n.does.Is
	p.ID = n.lastID
	p.RoundTrip = n.does.Late + n.does.Lag
	p.Uptime = time.Since(n.booted).Truncate(time.Second) + n.does.Step
	p.ReplicationID = fmt.Sprintf("%s-data%d", n.name, n.data)
	if p.RunID == "" {
		p.RunID = fmt.Sprintf("%s-run%d", n.name, n.run)
	}
	return p
}

// Stop makes the node do nothing until the returned function is called. Then
// it accepts connections at once, and a millisecond later carries out what lies
// in its sockets, those of clients that have gone included.
func (n *Node) Stop() (resume func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.resume = make(chan struct{})
	return func() {
		n.mu.Lock()
		close(n.resume)
		n.resume = nil
		left := slices.Clone(n.waiting)
		n.mu.Unlock()
		time.AfterFunc(time.Millisecond, func() {
			for _, f := range left {
				n.carryOut(f)
			}
			n.mu.Lock()
			defer n.mu.Unlock()
			if n.resume == nil { // it has read of their end too
				maps.DeleteFunc(n.conns, func(_ int64, c *conn) bool { return c.hasEnded() })
			}
		})
	}
}

// Restart ends all connections and starts another process, which has forgotten all
// keys unless keep.
func (n *Node) Restart(keep bool) {
	n.mu.Lock()
	conns := n.conns
	n.conns = map[int64]*conn{}
	n.lastID, n.waiting = 0, nil
	n.run++
	n.data++
	n.booted = time.Now()
	if !keep {
		n.keys = Keys{}
	}
	n.mu.Unlock()
	for _, c := range conns {
		c.Close()
	}
}

// Cut ends all connections; the process lives on.
func (n *Node) Cut() {
	n.mu.Lock()
	conns := slices.Collect(maps.Values(n.conns))
	n.mu.Unlock()
	for _, c := range conns {
		c.Close()
	}
}

// Put sets a key to a text, for ttl, or for ever if that is 0.
func (n *Node) Put(key, text string, ttl time.Duration) {
	n.put(key, Value{Text: text}, ttl)
}

// PutList sets a key to something that is no string.
func (n *Node) PutList(key string) { n.put(key, Value{List: true}, 0) }

func (n *Node) put(key string, v Value, ttl time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if ttl > 0 {
		v.Until = in(ttl, n.wall())
	}
	n.keys[key] = v
}

// Delete removes a key, as somebody does by hand.
func (n *Node) Delete(key string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.keys, key)
}

// Get is what the key holds, and for how much longer: "" for no key, 0 for one
// that has no end.
func (n *Node) Get(key string) (text string, left time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	v, _ := n.keys.Find(key, n.wall())
	if v.List {
		v.Text = "[]"
	}
	if v.Until != 0 {
		left = time.Duration(v.Until-n.wall().UnixMilli()) * time.Millisecond
	}
	return v.Text, left
}

// Holder is the token that the key holds, "" for no key.
func (n *Node) Holder(key string) node.Token {
	text, _ := n.Get(key)
	return node.Token(text)
}

// Keys are the names of all keys that are there, counters of fences included.
func (n *Node) Keys() []string {
	n.mu.Lock()
	defer n.mu.Unlock()
	var names []string
	for name := range n.keys {
		if _, there := n.keys.Find(name, n.wall()); there {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// Log is what the node has carried out, in order, with its replies.
func (n *Node) Log() []node.Op {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Clone(n.log)
}

// KeepNoLog has the node note nothing of what it does from now on.
func (n *Node) KeepNoLog() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.noLog = true
}

// ForgetLog empties the log, for tests that count memory.
func (n *Node) ForgetLog() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.log = nil
}

// Carried is how many operations of a kind the node has carried out.
func (n *Node) Carried(kind node.OpKind) int {
	count := 0
	for _, op := range n.Log() {
		if op.Kind == kind {
			count++
		}
	}
	return count
}

// Asked is how many operations the node has been sent.
func (n *Node) Asked() int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.asked
}

// Kills are the ids of the connections that it was told to end.
func (n *Node) Kills() []int64 {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Clone(n.kills)
}

// Conns is how many connections are open.
func (n *Node) Conns() int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return len(n.conns)
}

// Accepted is how many connections its process has accepted.
func (n *Node) Accepted() int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return int(n.lastID)
}

// wall is the node's wall clock. n.mu is held.
func (n *Node) wall() time.Time { return time.Now().Add(n.does.Step) }

// errEnded is why a connection can no longer be used.
var errEnded = errors.New("nodetest: connection reset")
