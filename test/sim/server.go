package sim

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/redlock"
	backend "github.com/quorumlock/quorumlock/redlock/node"
)

// A node is a simulated Redis machine with a wall clock, data, a server process
// and sockets.
type node struct {
	world *world
	id    int
	name  string
	data  data

	// The wall clock.
	wallThen time.Duration // reading at the last adjustment, since the Unix epoch
	then     time.Duration // simulated time of the last adjustment
	rate     float64
	leapt    time.Duration // simulated time of the last forward step

	// The process.
	up      bool
	downs   int  // number of faults keeping the process down
	forgets bool // the next start follows a data loss
	silent  bool // the machine is also down, so it sends no resets
	run     int  // number of restarts and promotions
	booted  time.Duration
	lastID  int64
	sockets []*conn // open connections, oldest first
	stopped int     // if positive, requests are buffered instead of read
	refuses int     // if positive, new connections are refused
	noKill  int     // if positive, CLIENT KILL is denied
	fails   []error // if not empty, writes fail with fails[0]; LOADING and NOPERM also fail reads

	noPublish int // if positive, PUBLISH and SUBSCRIBE are denied

	// Replication.
	replicationID string  // set once the process has loaded a copy of another server
	former        []*node // masters that promotions have replaced

	spared []connID // connections that the node has refused to kill

	// overdue lists the tokens that reached the node more than their TTL after they were
	// sent, on a connection that cannot be killed. The client repeats a release for only
	// one TTL, so these keys may be left to expire.
	overdue []redlock.Token

	// Data loss.
	lost     time.Duration // time of the last loss of data that clients must detect
	forgot   bool
	restored bool
	replaced time.Duration             // when the node's data was last replaced
	setBack  bool                      // the wall clock was stepped backward
	past     []change                  // undo log for restore
	ghosts   map[redlock.Token]phantom // locks lost in such a way
	flushes  int                       // number of flushes that wait for a request

	incidents []incident // in chronological order
}

func newNode(w *world, id int) *node {
	return &node{
		world: w, id: id, name: fmt.Sprint("n", id+1), data: newData(), up: true,
		wallThen: time.Duration(w.start.UnixNano()), rate: 1, leapt: -1000 * time.Hour,
		booted: time.Duration(w.start.UnixNano()) - 1000*time.Hour,
		ghosts: map[redlock.Token]phantom{},
	}
}

// wall returns the node's wall clock reading as a duration since the Unix
// epoch.
func (n *node) wall() time.Duration {
	return n.wallThen + time.Duration(float64(n.world.now-n.then)*n.rate)
}

// time returns the node's wall clock reading.
func (n *node) time() time.Time { return time.Unix(0, int64(n.wall())) }

// setClock sets the rate of the wall clock and moves it by step.
func (n *node) setClock(rate float64, step time.Duration) {
	n.wallThen, n.then, n.rate = n.wall()+step, n.world.now, rate
	n.setBack = n.setBack || step < 0
	for token, g := range n.ghosts { // a step must not change when lost locks would have expired
		g.until += step.Milliseconds()
		n.ghosts[token] = g
	}
}

// unidentified reports whether n is one of the nodes of Plan.Unidentified.
func (n *node) unidentified() bool { return n.id < n.world.plan.Unidentified }

// A connID identifies a connection among those of all of a node's processes.
type connID struct {
	run int
	id  int64
}

// cannotKill reports whether c's client is unable to discard its unread requests.
func (n *node) cannotKill(c *conn) bool {
	return n.unidentified() || slices.Contains(n.spared, connID{c.run, c.peer.ID})
}

// runID returns the run_id of the server process.
func (n *node) runID() string { return fmt.Sprintf("%s-%d", n.name, n.run) }

// uptime returns the uptime in whole seconds, as INFO computes it.
func (n *node) uptime() time.Duration {
	return (n.wall().Truncate(time.Second) - n.booted.Truncate(time.Second))
}

// has reports whether the named key holds token, or would still hold it if no
// data had been lost, here or on a former master. counts reports whether that
// grant counts toward the quorum.
func (n *node) has(name string, token redlock.Token) (has, counts bool) {
	now := n.time()
	e, is := n.data.find(name, token, now)
	g, forgot := n.ghosts[token]
	was := forgot && now.UnixMilli() <= g.until
	has, counts = is || was, is && e.counts || was && g.counts
	for _, old := range n.former {
		had, counted := old.has(name, token)
		has, counts = has || had, counts || counted
	}
	return has, counts
}

// handle processes a request that the node has read from a socket.
func (n *node) handle(r *request) {
	c := r.conn
	w := n.world
	switch r.kind {
	case asksHello:
		n.lastID++
		if n.unidentified() {
			w.count("unidentified")
		}
		c.peer = backend.Peer{
			ID: n.lastID, RunID: n.runID(), Uptime: n.uptime(),
			Time: n.time(), ReplicationID: n.replicationID, Failover: w.plan.Sentinel,
		}
		w.logf("%s accepts a connection from %s: %+v", n.name, c.link.client.name, c.peer)
	case asksEnd:
		n.hangUp(c)
		w.logf("%s sees that %s has closed connection %d", n.name, c.link.client.name, c.peer.ID)
		return
	case asksKill:
		r.err = nil
		if n.noKill > 0 {
			r.err = fmt.Errorf("%w: NOPERM", errors.ErrUnsupported)
			n.spared = append(n.spared, connID{n.run, r.id})
		} else if i := slices.IndexFunc(n.sockets, func(o *conn) bool { return o.peer.ID == r.id }); i >= 0 {
			victim := n.sockets[i]
			w.judge.checkKill(n, c.link.client, victim.link.client)
			n.hangUp(victim)
			victim.reset()
		}
		w.trace.add(trKill, uint64(n.id), uint64(c.link.client.id), uint64(r.id))
		w.logf("%s kills %s's connection %d: %v", n.name, c.link.client.name, r.id, r.err)
	case asksMarker:
		n.serveSwap(r)
	case asksSubscribe:
		n.serveSubscribe(r)
	case asksBatch:
		if !n.serveBatch(r) {
			return
		}
	}
	c.answer(r)
}

// inQuarantine reports whether a lock that the node lost could still be valid,
// unless the clients accept that.
func (n *node) inQuarantine() bool {
	since := n.world.now - n.world.plan.MaxTTL
	return n.keepsMarker() && (n.forgot && n.lost > since || n.leapt > since)
}

// hangUp closes the node's side of c.
func (n *node) hangUp(c *conn) {
	c.open, c.unread = false, nil
	n.sockets = slices.DeleteFunc(n.sockets, func(o *conn) bool { return o == c })
}

// resume schedules the reading of each socket's buffered requests.
func (n *node) resume() {
	d := n.world.dice.on(forWaking, uint64(n.id), uint64(n.world.now))
	for _, c := range n.sockets {
		if len(c.unread) > 0 {
			n.world.after(d.between(0, 2*time.Millisecond), c.link.client.rank(rankDrain), true, c.drain)
		}
	}
}

// end stops the node's process. It discards unread requests and keeps the data.
func (n *node) end(silent bool) {
	n.downs++
	n.up = false
	n.silent = n.silent || silent
	for _, c := range slices.Clone(n.sockets) {
		n.hangUp(c)
		if !n.silent {
			c.reset()
		}
	}
}

// begin undoes one call of end and restarts the process if no other fault keeps
// it down. The caller sets forgotten if data was lost.
func (n *node) begin(forgotten bool) {
	n.forgets = n.forgets || forgotten
	n.downs--
	if n.downs > 0 {
		return
	}
	n.up, n.silent = true, false
	n.run++
	n.lastID, n.replicationID = 0, ""
	n.incidents = append(n.incidents, restarted)
	n.booted = n.wall()
	if n.forgets {
		n.lost, n.forgot, n.forgets = n.world.now, true, false
	}
}
