package redlock

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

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
