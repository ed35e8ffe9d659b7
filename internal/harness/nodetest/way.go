package nodetest

import (
	"context"
	"errors"
	"time"

	"github.com/quorumlock/quorumlock/redlock/node"
)

// A Way is one client's network path to a [Node]. It can be delayed or blocked
// without affecting other clients. It implements [node.Node].
type Way struct {
	node *Node
	late time.Duration // request delay; guarded by node.mu
	shut bool          // the path is blocked; guarded by node.mu
}

var errShut = errors.New("nodetest: no route to the node")

// Way returns a new, independent network path to the node.
func (n *Node) Way() *Way { return &Way{node: n} }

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
