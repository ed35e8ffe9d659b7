package sim

import backend "github.com/quorumlock/quorumlock/redlock/node"

// serveBatch executes the operations in r and reports whether to send the
// reply.
func (n *node) serveBatch(r *request) bool {
	w, c := n.world, r.conn
	d := w.dice.on(forBatch, uint64(c.link.client.id), uint64(n.id), c.link.batches)
	weather := &w.plan.Weather
	if w.calm {
		weather = &Weather{}
	}
	ops := arranged(r.ops)
	commands := len(ops)
	if r.marker.key != "" {
		commands++
	}
	part := commands
	switch {
	case d.chance(weather.Lost): // disconnect before or during the batch
		part = d.below(commands + 1)
		w.count("lost")
	case d.chance(weather.Mute):
		w.count("mute")
	case d.chance(weather.Twice):
		w.count("twice")
		for i := range ops {
			if ops[i].Kind < backend.OpInspect || ops[i].Kind == backend.OpSwap {
				n.execute(c, &ops[i])
			}
		}
		fallthrough
	default:
		part = -1
	}
	flushAt := -1
	if n.flushes > 0 {
		flushAt = d.below(len(ops) + 1)
	}
	for i := range ops {
		if i == part {
			break
		}
		if i == flushAt {
			n.flushInRequest("flush before operation")
		}
		if n.cannotKill(c) && setsToken(&ops[i]) && w.now-r.sent > ops[i].TTL {
			n.overdue = append(n.overdue, ops[i].Token)
		}
		n.execute(c, &ops[i])
	}
	if part < 0 || part >= len(ops) {
		if flushAt == len(ops) {
			n.flushInRequest("flush before probe")
		}
		n.serveProbe(r)
	}
	if part >= 0 && r.marker.key != "" {
		n.breakProbedBatch(r, part, &d)
		return false
	}
	if part >= 0 {
		n.hangUp(c)
		c.reset()
		return false
	}
	if n.refusal() == errReadOnly {
		r.last = true // go-redis closes a connection after READONLY
	}
	return true
}

// refusal returns the error with which n rejects writes, or nil.
func (n *node) refusal() error {
	if len(n.fails) == 0 {
		return nil
	}
	return n.fails[0]
}

// refusesReads reports whether a node that rejects writes with err also rejects reads.
func refusesReads(err error) bool { return err == errLoading || err == errNoPerm }

// execute runs one operation and passes it to the trace and the judge.
func (n *node) execute(c *conn, op *backend.Op) {
	w, refuse := n.world, n.refusal()
	if w.plan.needsUndoLog() {
		n.logUndo(op)
	}
	w.judge.checkReader(op)
	if refusesReads(refuse) {
		op.Reply = unread(op, refuse)
	} else {
		op.Reply = n.data.execute(op, n.time(), !n.inQuarantine(), refuse, n.publisher())
		if n.world.plan.Terse && op.Kind == backend.OpAcquire {
			op.Reply.Holder = ""
		}
	}
	if setsToken(op) {
		w.owners[op.Token] = c.link.client
	}
	if op.Kind != backend.OpSwap { // the length of Result.Ops is part of the API
		w.ops[op.Kind]++
	}
	w.trace.op(n, c.link.client, op)
	w.judge.checkOp(n, c, op)
	w.judge.countOp(n, op)
}
