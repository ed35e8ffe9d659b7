package sim

import "io"

// What ends connections that were well, while new ones work: the timeout of a server,
// a balancer, a firewall.

// hangUp has the node's end close the connection, and the client hear of it.
func (c *conn) hangUp() {
	c.link.node.hangUp(c)
	c.link.toClient(c, func() { c.fail(io.EOF) })
}

// expire has nobody know the connection any more. The client hears of it when it sends
// something: that is answered with a reset.
func (c *conn) expire() { c.link.node.hangUp(c) }

// forget has nothing get through any more, either way, and nobody say so.
func (c *conn) forget() { c.silent = true }

// isIdle reports whether nothing is under way on the connection.
func (c *conn) isIdle() bool { return len(c.inFlight)+len(c.transit)+len(c.unread) == 0 }

// links are those which a fault befalls.
func (w *world) links(f Fault) (links []*link) {
	for i, c := range w.clients {
		for j, l := range c.links {
			if (f.Client < 0 || f.Client == i) && (f.Node < 0 || f.Node == j) {
				links = append(links, l)
			}
		}
	}
	return links
}

// onConnections does something to all connections of some links at once, or to those
// that are idle.
func onConnections(idle bool, do func(c *conn)) func(w *world, f Fault) func() {
	return func(w *world, f Fault) func() {
		some := false
		for _, l := range w.links(f) {
			if c := l.last; c != nil && c.open && c.ended == nil && (c.isIdle() || !idle) {
				some = true
				do(c)
			}
		}
		if !some {
			return nil
		}
		return func() {}
	}
}

// widely has a fault befall everybody, or all of one client or node.
func widely(d *dice, _ *Plan, f *Fault) {
	if d.chance(0.6) {
		f.Client = -1
	}
	if d.chance(0.7) {
		f.Node = -1
	}
}
