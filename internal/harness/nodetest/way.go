package nodetest

import (
	"context"
	"errors"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// A Way is one client's network path to a [Node]. It can be delayed or blocked
// without affecting other clients. It implements [node.Node].
type Way struct {
	node *Node
	late time.Duration // request delay; guarded by node.mu
	shut bool          // the path is blocked; guarded by node.mu

	clock  clock.Clock // see Node.WayFor; may be nil
	marker sighting    // of the latest marker, if clock is set; guarded by node.mu
}

// A sighting is a client's first reading of a marker.
type sighting struct {
	until, ttl int64         // the marker's expiry, which identifies it, and its TTL, in milliseconds
	at         clock.Instant // by the client's clock
	step       time.Duration // Behaviour.Step at that time
}

var errShut = errors.New("nodetest: no route to the node")

// Way returns a new, independent network path to the node.
func (n *Node) Way() *Way { return &Way{node: n} }

// WayFor is like Way, but the node's clock seems to follow c, whatever its date and rate, so that
// the client notices only [Behaviour.Step]. Keys still expire by package time. c may be nil.
func (n *Node) WayFor(c clock.Clock) *Way { return &Way{node: n, clock: c} }

// viewPeer returns p as the client sees it. w.node.mu must be held.
func (w *Way) viewPeer(p node.Peer) node.Peer {
	if w.clock == nil {
		return p
	}
	p.Time = time.Time{} // any reading would seem ahead if w.clock is set back during the handshake
	if step := w.node.does.Step; step > 0 {
		p.Time = w.clock.Now().Wall().Add(step)
	}
	return p
}

// viewMarker returns m, which was read at the wall-clock time now, as the client sees it. w.node.mu
// must be held.
func (w *Way) viewMarker(m node.Marker, now time.Time) node.Marker {
	if w.clock == nil || m.TTL < 0 {
		return m
	}
	seen := sighting{now.UnixMilli() + m.TTL, m.TTL, w.clock.Now(), w.node.does.Step}
	if seen.until != w.marker.until {
		w.marker = seen
	}
	m.TTL = w.marker.ttl - (seen.at.Steady(w.marker.at) + seen.step - w.marker.step).Milliseconds()
	return m
}

// Set delays subsequent batches by late. If shut is true, it blocks the path:
// Connect fails, and existing connections close on their next Send.
func (w *Way) Set(late time.Duration, shut bool) {
	w.node.mu.Lock()
	defer w.node.mu.Unlock()
	w.late, w.shut = late, shut
}

func (w *Way) isShut() bool {
	w.node.mu.Lock()
	defer w.node.mu.Unlock()
	return w.shut
}

// String returns the node's name.
func (w *Way) String() string { return w.node.name }

// Connect implements [node.Node].
func (w *Way) Connect(ctx context.Context, limit time.Duration) (node.Conn, error) {
	if w.isShut() {
		return nil, errShut
	}
	return w.node.connect(ctx, limit, w)
}
