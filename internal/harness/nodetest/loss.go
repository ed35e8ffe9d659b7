package nodetest

import (
	"fmt"
	"maps"
	"time"
)

// Restart simulates a server restart: it closes all connections, resets the
// uptime, and changes the run ID. It deletes all keys unless keep is true.
func (n *Node) Restart(keep bool) {
	n.replaceProcess(func() {
		n.data, n.booted = "", time.Now()
		if !keep {
			n.keys = Keys{}
		}
	})
}

// Snapshot returns a copy of the node's keys, as a replica would have them now.
func (n *Node) Snapshot() Keys {
	n.mu.Lock()
	defer n.mu.Unlock()
	return maps.Clone(n.keys)
}

// Promote simulates a failover: a replica that has the given keys, and has been
// running as long as the master, takes over the node's address.
func (n *Node) Promote(replica Keys) {
	n.replaceProcess(func() {
		n.data, n.keys = fmt.Sprintf("%s-data%d", n.name, n.run), maps.Clone(replica)
	})
}

// replaceProcess changes the run ID, calls change with n.mu held, and closes all
// connections.
func (n *Node) replaceProcess(change func()) {
	n.mu.Lock()
	conns := n.conns
	n.conns = map[int64]*conn{}
	n.lastID, n.waiting = 0, nil
	n.run++
	n.lostData = true
	change()
	n.mu.Unlock()
	for _, c := range conns {
		c.Close()
	}
}

// Flush deletes all keys, like FLUSHALL. Connections stay open.
func (n *Node) Flush() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.lostData = true
	clear(n.keys)
}
