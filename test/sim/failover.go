package sim

import (
	"fmt"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/redlock"
)

// The faults in this file make a node lose locks without a restart.

// flush deletes all keys of a running node.
func (n *node) flush() {
	n.wipe()
	n.recordLoss(flushed)
}

// swapDatabase gives a running node an empty database, and its own back when the fault ends.
func swapDatabase(n *node, _ Fault) func() {
	own := n.data
	n.flush()
	return func() {
		n.replace(own)
		n.restored = true
		n.recordLoss(flushed)
	}
}

// armFlush makes n flush its keys during one of the next requests.
func armFlush(n *node, _ Fault) func() {
	n.flushes++
	return func() { n.flushes = max(0, n.flushes-1) }
}

// flushInRequest performs a flush that armFlush has requested, and counts it as event.
func (n *node) flushInRequest(event string) {
	n.flushes--
	n.world.count(event)
	n.world.narrate("%s is flushed during a request", n.name)
	n.flush()
}

// recordLoss records that n may just have lost locks.
func (n *node) recordLoss(why incident) {
	n.lost, n.forgot = n.world.now, true
	n.incidents = append(n.incidents, why)
}

// leap steps n's clock forward, which expires its locks early.
func (n *node) leap(by time.Duration) {
	for e := range n.data.locks() {
		n.addPhantom(e)
	}
	n.leapt = n.world.now
	n.incidents = append(n.incidents, leapt)
	n.setClock(n.rate, by)
}

// scheduleCopy saves the node's keys f.Size before f begins.
func scheduleCopy(w *world, f Fault) {
	w.at(max(0, f.At-f.Size), rankFault, true, func() { w.copies[f] = w.nodes[f.Node].data.clone() })
}

// loadCopy gives n the keys that scheduleCopy saved, and a new replication ID.
func (n *node) loadCopy(f Fault, why incident) {
	n.replace(n.world.copies[f].clone())
	n.restored, n.past = true, nil
	n.recordLoss(why)
	n.replicationID = fmt.Sprint("copy-", len(n.incidents))
}

// promote replaces n's server with a replica that has missed recent writes. The
// old master serves its existing connections until the fault ends.
func promote(n *node, f Fault) func() {
	if !n.up {
		return nil
	}
	old := &node{
		world: n.world, id: n.id, name: n.name, data: n.data,
		wallThen: n.wallThen, then: n.then, rate: n.rate, leapt: n.leapt,
		up: true, run: n.run, replicationID: n.replicationID, booted: n.booted, lastID: n.lastID, sockets: n.sockets, noPublish: n.noPublish,
		lost: n.lost, forgot: n.forgot, incidents: slices.Clone(n.incidents), ghosts: map[redlock.Token]phantom{},
	}
	for _, c := range old.sockets {
		c.server = old
	}
	old.resume()
	n.former = append(n.former, old)
	n.run++
	n.sockets, n.lastID, n.booted = nil, 0, n.wall()-1000*time.Hour
	n.loadCopy(f, promoted)
	return func() { old.end(false) }
}

// failBack makes the master that the last promotion replaced the master again. It has
// been neither demoted nor restarted, so it still has its keys and its marker.
func failBack(n *node, _ Fault) func() {
	if !n.up || len(n.former) == 0 {
		return nil
	}
	n.closeSockets()
	old := n.former[len(n.former)-1]
	n.replace(old.data.clone())
	n.run, n.replicationID, n.booted, n.lastID = old.run, old.replicationID, old.booted, old.lastID
	n.restored, n.past = true, nil
	n.recordLoss(promoted)
	return func() {}
}

// closeSockets resets all connections to n.
func (n *node) closeSockets() {
	for _, c := range slices.Clone(n.sockets) {
		n.hangUp(c)
		c.reset()
	}
}

// resync makes n's server briefly a replica of one that has missed recent writes.
// The process keeps running but closes its connections.
func resync(n *node, f Fault) func() {
	if !n.up {
		return nil
	}
	n.closeSockets()
	n.loadCopy(f, resynced)
	return func() {}
}
