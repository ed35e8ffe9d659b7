package sim

import "time"

// kinds maps the name of each kind of fault to its definition.
var kinds = map[string]kind{
	// Node faults. A stopped node buffers requests until it resumes.
	"stop": {target: aNode, often: 2, draw: silence, begin: onNode(func(n *node, _ Fault) func() {
		n.stopped++
		return func() {
			n.stopped--
			if n.stopped == 0 {
				n.resume()
			}
		}
	})},
	"restart": restart(nothing, false, nil),
	"outage":  restart(nothing, true, nil), // the machine is down, so connection attempts time out
	"wipe":    often(2, restart(durable, false, func(n *node, _ Fault) { n.wipe() })),
	"stale":   restart(durable, false, func(n *node, f Fault) { n.restore(n.world.now - f.For - f.Size) }),
	"flush": {target: aNode, breaks: durable, often: 0.5, draw: sudden, begin: onNode(func(n *node, _ Fault) func() {
		n.flush()
		return func() {}
	})},
	"midflush":  {target: aNode, breaks: durable, incidentOnly: true, draw: lasting, begin: onNode(armFlush)},
	"promote":   {target: aNode, breaks: durable, incidentOnly: true, draw: overlap, prepare: scheduleCopy, begin: onNode(promote)},
	"resync":    {target: aNode, breaks: durable, incidentOnly: true, draw: staleCopy, prepare: scheduleCopy, begin: onNode(resync)},
	"failback":  {target: aNode, breaks: durable, scripted: true, begin: onNode(failBack)},
	"swapdb":    {target: aNode, breaks: durable, scripted: true, begin: onNode(swapDatabase)},
	"unused":    {target: aNode, scripted: true, begin: onNode(markUnused)},
	"loading":   answers(errLoading),
	"readonly":  answers(errReadOnly),
	"oom":       answers(errOOM),
	"noperm":    answers(errNoPerm),
	"refuse":    counts(func(n *node) *int { return &n.refuses }),
	"nokill":    counts(func(n *node) *int { return &n.noKill }),
	"nopublish": fairOnly(counts(func(n *node) *int { return &n.noPublish })),
	"slow":      {target: aNode, draw: within, begin: turnNode},
	"race":      {target: aNode, breaks: timing, draw: beyond, begin: turnNode},
	"leap":      {target: aNode, breaks: timing, draw: step, begin: stepNode(1)},
	"back":      {target: aNode, often: 0.5, draw: step, begin: stepNode(-1)},

	// Link faults.
	"cut":    {target: aLink, often: 2, draw: onSome, begin: cut(1, 1)},
	"deafen": {target: aLink, draw: onSome, begin: cut(1, 0)}, // blocks requests only
	"mute":   {target: aLink, draw: onSome, begin: cut(0, 1)}, // blocks replies only
	"delay":  {target: aLink, scripted: true, begin: delayLinks},

	// Faults of existing connections. New connections are unaffected.
	"hangup":      {target: aLink, draw: widely, begin: onConnections(true, (*conn).hangUp)},
	"reset":       {target: aLink, draw: widely, begin: onConnections(true, (*conn).expire)},
	"forget":      {target: aLink, draw: widely, begin: onConnections(false, (*conn).forget)},
	"unsubscribe": fairOnly(kind{target: aLink, draw: widely, begin: onConnections(false, (*conn).dropSubscriber)}),

	// Client faults.
	"pause":   {target: aClient, often: 2, begin: halt(false)},
	"suspend": {target: aClient, begin: halt(true)},
	// Like pause, but all of the client's clocks stop, as in a paused virtual machine.
	"freeze": {target: aClient, scripted: true, begin: onClient(func(c *client, _ Fault) func() {
		rate := c.clock.rate
		c.halt(false)
		c.clock.SetRate(1e-9)
		return func() {
			c.clock.SetRate(rate)
			c.unpause(false)
		}
	})},
	"crash": {target: aClient, often: 2, begin: onClient(func(c *client, f Fault) func() {
		c.crash()
		return c.replace
	})},
	// Like crash, but the run always waits for the new process.
	"late": {target: aClient, incidentOnly: true, begin: onClient(func(c *client, _ Fault) func() {
		c.crash()
		c.world.workers++
		return func() {
			c.world.workers--
			c.replace()
		}
	})},
	"slowed": {target: aClient, draw: within, begin: turnClient},
	"raced":  {target: aClient, breaks: timing, draw: beyond, begin: turnClient},
	"ahead":  {target: aClient, often: 0.5, draw: step, begin: stepClient(1)},
	"behind": {target: aClient, often: 0.5, draw: step, begin: stepClient(-1)},
}

func often(weight float64, k kind) kind {
	k.often = weight
	return k
}

func fairOnly(k kind) kind {
	k.fairOnly, k.often = true, 1
	return k
}

func onNode(do func(n *node, f Fault) func()) func(w *world, f Fault) func() {
	return func(w *world, f Fault) func() { return do(w.nodes[f.Node], f) }
}

func onClient(do func(c *client, f Fault) func()) func(w *world, f Fault) func() {
	return func(w *world, f Fault) func() {
		if c := w.clients[f.Client]; !c.gone {
			return do(c, f)
		}
		return nil
	}
}

// restart returns a kind that restarts a node. If lose is non-nil, it is called
// to discard data before the node starts again.
func restart(breaks assumption, silent bool, lose func(n *node, f Fault)) kind {
	return kind{
		target: aNode, breaks: breaks,
		draw: func(d *dice, p *Plan, f *Fault) {
			f.For = d.about(time.Microsecond, p.beat()*3/2)
			if lose != nil {
				f.Size = d.between(0, 2*time.Second)
			}
		},
		begin: onNode(func(n *node, f Fault) func() {
			n.end(silent)
			return func() {
				if lose != nil {
					lose(n, f)
				}
				n.begin(lose != nil)
			}
		}),
	}
}

// answers returns a kind that makes a node reply with err.
func answers(err error) kind {
	return kind{target: aNode, often: 0.5, begin: onNode(func(n *node, _ Fault) func() {
		n.fails = append(n.fails, err)
		return func() {
			for i, e := range n.fails {
				if e == err {
					n.fails = append(n.fails[:i:i], n.fails[i+1:]...)
					return
				}
			}
		}
	})}
}

// counts returns a kind that increments one of a node's fault counters for the
// duration of the fault.
func counts(what func(n *node) *int) kind {
	return kind{target: aNode, often: 0.5, begin: onNode(func(n *node, _ Fault) func() {
		*what(n)++
		return func() { *what(n)-- }
	})}
}

func cut(out, back int) func(w *world, f Fault) func() {
	return func(w *world, f Fault) func() {
		links := w.links(f)
		turn := func(by int) {
			for _, l := range links {
				l.cutOut += by * out
				l.cutBack += by * back
			}
		}
		turn(1)
		return func() {
			turn(-1)
			for _, l := range links {
				l.heal()
			}
		}
	}
}

func halt(suspend bool) func(w *world, f Fault) func() {
	return onClient(func(c *client, _ Fault) func() {
		c.halt(suspend)
		return func() { c.unpause(suspend) }
	})
}

func turnNode(w *world, f Fault) func() {
	n := w.nodes[f.Node]
	n.setClock(1+f.Rate, 0)
	return func() { n.setClock(1, 0) }
}

func stepNode(sign time.Duration) func(w *world, f Fault) func() {
	return onNode(func(n *node, f Fault) func() {
		if sign > 0 {
			n.leap(f.Size)
		} else {
			n.setClock(n.rate, -f.Size)
		}
		return func() {}
	})
}

func turnClient(w *world, f Fault) func() {
	return onClient(func(c *client, f Fault) func() {
		c.setClockRate(1 + f.Rate)
		return func() { c.setClockRate(1) }
	})(w, f)
}

func stepClient(sign time.Duration) func(w *world, f Fault) func() {
	return onClient(func(c *client, f Fault) func() {
		c.clock.Step(sign * f.Size)
		if sign > 0 {
			c.jumps = append(c.jumps, jump{c.world.now, f.Size})
		}
		c.resumed = c.world.now
		return func() {}
	})
}

// silence picks a duration for f that is sometimes long enough for connections
// to time out.
func silence(d *dice, p *Plan, f *Fault) {
	f.For = d.about(time.Millisecond, 3*p.beat())
	if d.chance(0.2) {
		f.For = p.limit() + d.about(time.Millisecond, 2*time.Second)
	}
}

func sudden(*dice, *Plan, *Fault) {}

func lasting(_ *dice, p *Plan, f *Fault) { f.For = p.beat() }

func within(d *dice, p *Plan, f *Fault) {
	f.Rate = pick(d, -0.0045, 0.0045, 0.009*d.share()-0.0045)
	f.For = p.Length
}

func beyond(d *dice, p *Plan, f *Fault) {
	f.Rate = pick(d, -0.5, 0.5, d.share()-0.3)
	f.For = d.about(p.beat()/10, p.Length)
}

// step picks the size of a wall clock step. It uses at most half of the allowed
// error, because the clock may already be skewed.
func step(d *dice, p *Plan, f *Fault) {
	f.Size = pick(d, p.clockError()/2, d.about(time.Millisecond, p.clockError()/2))
}

func onSome(d *dice, p *Plan, f *Fault) {
	silence(d, p, f)
	if d.chance(0.2) {
		f.Client = -1
	}
	if d.chance(0.2) {
		f.Node = -1
	}
}
