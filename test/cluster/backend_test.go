package cluster

import (
	"context"
	"testing"

	"github.com/quorumlock/quorumlock/internal/harness/nodes"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
)

// A backend provides the lock nodes and the resource server for a scenario.
type backend struct {
	name     string
	nodes    nodes.Backend
	resource nodes.Backend
}

// backends maps each backend name to its constructor. A constructor skips or
// fails the test if the backend is unavailable.
var backends = map[string]func(*testing.T) []backend{onProcesses: processes, onContainers: containers, onCompose: compose}

func processes(t *testing.T) []backend {
	t.Helper()
	redisproc.Require(t)
	return []backend{{onProcesses, nodes.Processes{}, nodes.Processes{}}}
}

// cluster starts five lock nodes and the server that stores the protected
// resource.
func (b backend) cluster(t *testing.T, ctx context.Context, durable bool) (five []*nodes.Node, resource *nodes.Node) {
	t.Helper()
	five = startAll(t, ctx, b.nodes, []bool{durable, durable, durable, durable, durable})
	return five, startAll(t, ctx, b.resource, []bool{false})[0]
}
