package sim

import (
	"time"

	"github.com/quorumlock/quorumlock/internal/nodetest"
	"github.com/quorumlock/quorumlock/redlock"
)

// phantom is a lock that a node has forgotten, and how long it would have had it.
type phantom struct {
	until  int64
	counts bool
}

// change is what was there before a change of a node's data.
type change struct {
	at     time.Duration
	name   string
	was    nodetest.Value
	there  bool
	isLock bool
	counts bool
}

// wipe has the node forget everything.
func (n *node) wipe() { n.replace(newData()) }

// restore gives the node back the data that it had at a moment.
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

// replace puts other data in the place of a node's, which then has forgotten what
// they don't have.
func (n *node) replace(d data) {
	for name, lock := range n.data.locks() {
		if d.Keys[name].Text != lock.Text || d.Keys[name].Until < lock.Until {
			g := n.ghosts[redlock.Token(lock.Text)]
			n.ghosts[redlock.Token(lock.Text)] = phantom{max(lock.Until, g.until), n.data.counts[name] || g.counts}
		}
	}
	n.data = d
}

// logUndo keeps what an operation is about to change.
func (n *node) logUndo(op *redlock.Op) {
	if op.Kind == redlock.OpInspect {
		return
	}
	for _, name := range []string{op.Key, op.Counter} { // without fences there is nothing at ""
		was, there := n.data.Keys[name]
		counts, isLock := n.data.counts[name]
		n.past = append(n.past, change{n.world.now, name, was, there, isLock, counts})
	}
}
