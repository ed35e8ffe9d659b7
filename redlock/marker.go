package redlock

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/internal/keyname"
	"github.com/quorumlock/quorumlock/redlock/internal/lane"
	"github.com/quorumlock/quorumlock/redlock/internal/protocol"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// initTimeout limits how long Init waits for each reply.
const initTimeout = 5 * time.Second

// Init writes the marker key of [Config.Strict] on each node that has none. It
// never replaces a marker. nodes and cfg must match those of the clients, except
// that Strict is implied.
//
// If no node has a marker, and all report that they started within one quarantine
// period and were never replicas, they vote at once. Otherwise each node that gets
// a marker is quarantined from now, instead of from the first contact by a client.
//
// Call Init when you provision nodes, never at program start. It cannot tell new
// nodes from nodes that have all just lost their data, and locks may still be held
// on those.
//
// Init writes nothing unless every node replies and is eligible to vote. If a write
// fails, it is safe to call Init again. The error wraps [ErrInvalid] if nodes or
// cfg is invalid, or ctx's error if ctx is done.
func Init(ctx context.Context, nodes []Node, cfg Config) error {
	cfg.Strict = true
	cfg, nodes, err := prepare(nodes, cfg)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	key, rules := cfg.markerKey(), cfg.votingRules()
	voters := protocol.NewElectorate(nodeNames(nodes), rules, cfg.Clock.Now())
	conns, peers, found := make([]Conn, len(nodes)), make([]Peer, len(nodes)), make([]node.Marker, len(nodes))
	defer func() {
		for _, conn := range conns {
			if conn != nil {
				conn.Close()
			}
		}
	}()

	err = initEach(ctx, nodes, func(i int) error {
		conn, err := nodes[i].Connect(ctx, initTimeout)
		if err != nil {
			return err
		}
		context.AfterFunc(ctx, func() { conn.Close() }) // interrupts a call on conn
		conns[i], peers[i] = conn, conn.Peer()
		if err := voters.Admit(i, peers[i], cfg.Clock.Now()); err != nil {
			return err
		}
		found[i], err = swapMarker(ctx, conn, key, "", node.Marker{})
		return err
	})
	if err != nil {
		return err
	}
	next, barred := rules.PlanInit(peers, found)
	if err := initEach(ctx, nodes, func(i int) error { return barred[i] }); err != nil {
		return err
	}
	err = initEach(ctx, nodes, func(i int) (err error) {
		found[i], err = swapMarker(ctx, conns[i], key, "", next[i])
		return cmp.Or(err, protocol.CheckWritten(next[i], found[i]))
	})
	if err != nil {
		return err
	}
	// A client with an incompatible node list may have written a marker first.
	_, barred = rules.PlanInit(peers, found)
	return initEach(ctx, nodes, func(i int) error { return barred[i] })
}

// initEach runs one step of Init on all nodes concurrently, and returns an error
// that names the nodes on which it failed.
func initEach(ctx context.Context, nodes []Node, step func(i int) error) error {
	errs := make([]error, len(nodes))
	var steps sync.WaitGroup
	for i, n := range nodes {
		steps.Go(func() {
			if err := step(i); err != nil {
				errs[i] = fmt.Errorf("%s: %w", n, withRemedy(err))
			}
		})
	}
	steps.Wait()
	switch err := joinErrors(errs...); {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return &lockerError{"init", contextError(ctx)}
	default:
		return &lockerError{"init", err}
	}
}

// markerKey returns the name of the marker key, or "" if Strict is not set.
func (c Config) markerKey() string {
	if !c.Strict {
		return ""
	}
	return c.KeyPrefix + keyname.Marker
}

// canMark reports whether n supports Config.Strict.
func canMark(n Node) bool {
	m, ok := n.(node.MarkerNode)
	return ok && m.CanMark()
}

var (
	errNoMarkerConn    = errors.New("connection does not implement node.MarkerConn")
	errMarkerContended = errors.New("marker key keeps changing")
)

// swapMarker calls [node.MarkerConn.SwapMarker] on conn.
func swapMarker(ctx context.Context, conn Conn, key, old string, next node.Marker) (node.Marker, error) {
	marked, ok := conn.(node.MarkerConn)
	if !ok {
		return node.Marker{}, errNoMarkerConn
	}
	found, err := marked.SwapMarker(ctx, key, old, next)
	if err != nil {
		return node.Marker{}, fmt.Errorf("marker key %q: %w", key, err)
	}
	return found, nil
}

// maxMarkerSwaps limits the round trips of one handshake. It takes one to read a
// valid marker, two to replace it, and more only if other clients interfere.
const maxMarkerSwaps = 5

// verifyMarker reads the marker of node i on a new connection, and replaces it if
// needed. It returns a connection whose grants count only while the node keeps
// that marker.
func (c *core) verifyMarker(ctx context.Context, i int, conn Conn) (Conn, error) {
	key, peer := c.cfg.markerKey(), conn.Peer()
	var first, found, next node.Marker
	for try := range maxMarkerSwaps {
		probe := c.voters.BeginProbe(i, c.clock.Now())
		var err error
		if found, err = swapMarker(ctx, conn, key, found.Value, next); err != nil {
			return nil, withRemedy(err)
		}
		if err := protocol.CheckWritten(next, found); err != nil {
			return nil, lane.Reject(err)
		}
		if try == 0 {
			first = found
		}
		if next, err = c.voters.PlanMarker(i, peer, found); err != nil {
			return nil, lane.Reject(err)
		}
		if next.Value == "" {
			c.voters.AcceptMarker(i, peer, first, found, probe, c.clock.Now())
			return &markerConn{conn.(node.MarkerConn), c, i, key}, nil
		}
	}
	return nil, errMarkerContended
}

// A markerConn checks the node's marker after each batch that can grant.
type markerConn struct {
	node.MarkerConn
	core *core
	node int
	key  string
}

// Send implements [node.Conn].
func (c *markerConn) Send(ctx context.Context, flight []*Op) error {
	if !protocol.NeedsProbe(flight) {
		return c.MarkerConn.Send(ctx, flight)
	}
	voters, clock := c.core.voters, c.core.clock
	probe := voters.BeginProbe(c.node, clock.Now())
	ttl, err := c.SendAndProbe(ctx, flight, c.key)
	if err == nil {
		err = voters.CheckProbe(c.node, probe, ttl, clock.Now())
	}
	if err != nil {
		protocol.Revoke(flight, err)
	}
	return err
}

// Idle implements the optional method of [node.Conn].
func (c *markerConn) Idle(ctx context.Context) error {
	if idler, ok := c.MarkerConn.(interface{ Idle(context.Context) error }); ok {
		return idler.Idle(ctx)
	}
	<-ctx.Done()
	return nil
}
