package sim

import (
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/nodetest"
	"github.com/quorumlock/quorumlock/redlock"
	backend "github.com/quorumlock/quorumlock/redlock/node"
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

	reader       redlock.Token // the operation's token, if it is shared
	readerCounts bool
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
		if p.reader != "" {
			old.readerCounts[p.reader] = p.readerCounts
		}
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
	for e := range n.data.locks() {
		if kept, there := d.entry(e.name, e.token); !there || kept.until < e.until {
			n.addPhantom(e)
		}
	}
	n.data, n.replaced = d, n.world.now
}

// addPhantom records when e would expire if the node kept it.
func (n *node) addPhantom(e entry) {
	g := n.ghosts[e.token]
	n.ghosts[e.token] = phantom{max(e.until, g.until), e.counts || g.counts}
}

// logUndo saves the current state of the keys that op may modify.
func (n *node) logUndo(op *backend.Op) {
	if op.Kind == backend.OpInspect {
		return
	}
	names := []string{op.Key, op.Counter} // without fencing, Counter is "", which is never a key
	if op.Fair || op.Shared || op.Waiter != nil {
		names = append(names, backend.QueueKey(op.Key))
	}
	for _, name := range names {
		c := change{at: n.world.now, name: name}
		c.was, c.there = n.data.Keys[name]
		c.counts, c.isLock = n.data.counts[name]
		if op.Shared {
			c.reader, c.readerCounts = op.Token, n.data.readerCounts[op.Token]
		}
		n.past = append(n.past, c)
	}
}
