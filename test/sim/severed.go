package sim

import "io"

// The faults in this file break established connections while new ones still
// work, as a server timeout, load balancer or firewall can.

// hangUp closes the connection from the node's side and sends EOF to the
// client.
func (c *conn) hangUp() {
	c.server.hangUp(c)
	c.link.toClient(c, func() { c.fail(io.EOF) })
}

// expire drops the connection without notifying the client, whose next request
// receives a reset.
func (c *conn) expire() { c.server.hangUp(c) }

// forget blackholes the connection: traffic in both directions is silently
// dropped.
func (c *conn) forget() { c.silent = true }

// isIdle reports whether the connection has no requests in flight.
func (c *conn) isIdle() bool { return len(c.inFlight)+len(c.transit)+len(c.unread) == 0 }

// links returns the links that f targets.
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

// onConnections returns a begin function that calls do on the open connections
// of each targeted link. If idle is set, it skips busy connections.
func onConnections(idle bool, do func(c *conn)) func(w *world, f Fault) func() {
	return func(w *world, f Fault) func() {
		some := false
		for _, l := range w.links(f) {
			for _, c := range l.conns {
				if c.open && c.ended == nil && (c.isIdle() || !idle) {
					some = true
					do(c)
				}
			}
		}
		if !some {
			return nil
		}
		return func() {}
	}
}

// widely randomly widens f to all clients, all nodes or both.
func widely(d *dice, _ *Plan, f *Fault) {
	if d.chance(0.6) {
		f.Client = -1
	}
	if d.chance(0.7) {
		f.Node = -1
	}
}
