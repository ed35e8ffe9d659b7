package sim

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/redlock"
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

	// The process.
	up      bool
	downs   int  // number of faults keeping the process down
	forgets bool // the next start follows a data loss
	silent  bool // the machine is also down, so it sends no resets
	run     int  // number of restarts
	booted  time.Duration
	lastID  int64
	sockets []*conn // open connections, oldest first
	stopped int     // if positive, requests are buffered instead of read
	refuses int     // if positive, new connections are refused
	noKill  int     // if positive, CLIENT KILL is denied
	fails   []error // if not empty, writes fail with fails[0]; LOADING and NOPERM also fail reads

	// overdue lists the tokens that reached an unidentified node more than their TTL
	// after they were sent. The client cannot kill the old connection and repeats a
	// release for only one TTL, so these keys may be left to expire.
	overdue []redlock.Token

	// Data loss.
	lost     time.Duration // time of the last restart that lost data
	forgot   bool
	restored bool
	setBack  bool                      // the wall clock was stepped backward
	past     []change                  // undo log for restore
	ghosts   map[redlock.Token]phantom // locks lost in restarts
}

func newNode(w *world, id int) *node {
	return &node{
		world: w, id: id, name: fmt.Sprint("n", id+1), data: newData(), up: true,
		wallThen: time.Duration(w.start.UnixNano()), rate: 1,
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

// uptime returns the uptime in whole seconds, as INFO computes it.
func (n *node) uptime() time.Duration {
	return (n.wall().Truncate(time.Second) - n.booted.Truncate(time.Second))
}

// has reports whether the named key holds token, or would still hold it if no
// restart had lost data. counts reports whether that grant counts toward the
// quorum.
func (n *node) has(name string, token redlock.Token) (has, counts bool) {
	now := n.time()
	k, _ := n.data.Find(name, now)
	g, forgot := n.ghosts[token]
	is, was := k.Text == string(token), forgot && now.UnixMilli() <= g.until
	return is || was, is && n.data.counts[name] || was && g.counts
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
		c.peer = redlock.Peer{ID: n.lastID, RunID: fmt.Sprintf("%s-%d", n.name, n.run), Uptime: n.uptime()}
		w.logf("%s accepts a connection from %s: %+v", n.name, c.link.client.name, c.peer)
	case asksEnd:
		n.hangUp(c)
		w.logf("%s sees that %s has closed connection %d", n.name, c.link.client.name, c.peer.ID)
		return
	case asksKill:
		r.err = nil
		if n.noKill > 0 {
			r.err = fmt.Errorf("%w: NOPERM", errors.ErrUnsupported)
		} else if i := slices.IndexFunc(n.sockets, func(o *conn) bool { return o.peer.ID == r.id }); i >= 0 {
			victim := n.sockets[i]
			w.judge.checkKill(n, c.link.client, victim.link.client)
			n.hangUp(victim)
			victim.reset()
		}
		w.trace.add(trKill, uint64(n.id), uint64(c.link.client.id), uint64(r.id))
		w.logf("%s kills %s's connection %d: %v", n.name, c.link.client.name, r.id, r.err)
	case asksFlight:
		if !n.serveBatch(r) {
			return
		}
	}
	c.answer(r)
}

// serveBatch executes the operations in r and reports whether to send the
// reply.
func (n *node) serveBatch(r *request) bool {
	w, c := n.world, r.conn
	d := w.dice.on(forFlight, uint64(c.link.client.id), uint64(n.id), c.link.flights)
	weather := &w.plan.Weather
	if w.calm {
		weather = &Weather{}
	}
	ops := arranged(r.ops)
	part := len(ops)
	switch {
	case d.chance(weather.Lost): // disconnect before or during the batch
		part = d.below(len(ops) + 1)
		w.count("lost")
	case d.chance(weather.Mute):
		w.count("mute")
	case d.chance(weather.Twice):
		w.count("twice")
		for i := range ops {
			if ops[i].Kind < redlock.OpInspect || ops[i].Kind == redlock.OpSwap {
				n.execute(c, &ops[i])
			}
		}
		fallthrough
	default:
		part = -1
	}
	for i := range ops {
		if i == part {
			break
		}
		if n.unidentified() && setsToken(&ops[i]) && w.now-r.sent > ops[i].TTL {
			n.overdue = append(n.overdue, ops[i].Token)
		}
		n.execute(c, &ops[i])
	}
	if part >= 0 {
		n.hangUp(c)
		c.reset()
		return false
	}
	if len(n.fails) > 0 && n.fails[0] == errReadOnly {
		r.last = true // go-redis closes a connection after READONLY
	}
	return true
}

// execute runs one operation and passes it to the trace and the judge.
func (n *node) execute(c *conn, op *redlock.Op) {
	w := n.world
	var refuse error
	if len(n.fails) > 0 {
		refuse = n.fails[0]
	}
	if w.plan.needsUndoLog() {
		n.logUndo(op)
	}
	if refuse == errLoading || refuse == errNoPerm {
		op.Reply = unread(op, refuse)
	} else {
		op.Reply = n.data.carryOut(op, n.time(), !n.inQuarantine(), refuse)
		if n.world.plan.Terse && op.Kind == redlock.OpAcquire {
			op.Reply.Holder = ""
		}
	}
	if setsToken(op) {
		w.owners[op.Token] = c.link.client
	}
	if op.Kind != redlock.OpSwap { // the length of Result.Ops is part of the API
		w.ops[op.Kind]++
	}
	w.trace.op(n, c.link.client, op)
	w.judge.checkOp(n, c, op)
}

// inQuarantine reports whether a lock that the node lost could still be valid.
func (n *node) inQuarantine() bool {
	return n.forgot && n.world.now < n.lost+n.world.plan.MaxTTL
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
	if n.downs--; n.downs > 0 {
		return
	}
	n.up, n.silent = true, false
	n.run++
	n.lastID = 0
	n.booted = n.wall()
	n.world.restarted = true
	if n.forgets {
		n.lost, n.forgot, n.forgets = n.world.now, true, false
	}
}
