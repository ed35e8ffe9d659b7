package sim

import (
	"time"

	"github.com/quorumlock/quorumlock/internal/nodetest"
	"github.com/quorumlock/quorumlock/redlock"
)

// A phantom records a lock that a node has lost and when it would have expired.
type phantom struct {
	until  int64
	counts bool
}

// A change is an undo log entry. It holds a key's state before an operation.
type change struct {
	at     time.Duration
	name   string
	was    nodetest.Value
	there  bool
	isLock bool
	counts bool
}

// wipe deletes all of the node's data.
func (n *node) wipe() { n.replace(newData()) }

// restore rolls the node's data back to the given time.
func (n *node) restore(then time.Duration) {
	old := n.data.clone()
	n.restored = true
	for len(n.past) > 0 && n.past[len(n.past)-1].at > then {
		p := n.past[len(n.past)-1]
		n.past = n.past[:len(n.past)-1]
		if !p.there {
			delete(old.Keys, p.name)
			continue
		}
		old.Keys[p.name] = p.was
		if p.isLock {
			old.counts[p.name] = p.counts
		}
	}
	n.replace(old)
}

// replace sets the node's data to d and records a phantom for each lock that is
// lost or shortened as a result.
func (n *node) replace(d data) {
	for name, lock := range n.data.locks() {
		if d.Keys[name].Text != lock.Text || d.Keys[name].Until < lock.Until {
			n.addPhantom(name, lock)
		}
	}
	n.data = d
}

// addPhantom records when the named lock would expire if the node kept it.
func (n *node) addPhantom(name string, lock nodetest.Value) {
	g := n.ghosts[redlock.Token(lock.Text)]
	n.ghosts[redlock.Token(lock.Text)] = phantom{max(lock.Until, g.until), n.data.counts[name] || g.counts}
}

// logUndo saves the current state of the keys that op may modify.
func (n *node) logUndo(op *redlock.Op) {
	if op.Kind == redlock.OpInspect {
		return
	}
	for _, name := range []string{op.Key, op.Counter} { // without fencing, Counter is "", which is never a key
		was, there := n.data.Keys[name]
		counts, isLock := n.data.counts[name]
		n.past = append(n.past, change{n.world.now, name, was, there, isLock, counts})
	}
}
