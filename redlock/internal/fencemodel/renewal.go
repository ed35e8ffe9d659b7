package fencemodel

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/protocol"
)

// A Renewal is a model of a lease, A, that is extended and restores its key. It
// starts with A on any quorum. Each node executes A's requests in order, except that a
// restore may overtake an extension, as in a batch. A node may skip any request, and
// any reply may be lost. Extensions may overlap.
//
// If Freed is false, a second client, B, competes for the lock. Keys expire under the
// timing assumption, and the search checks [Exclusive] and [Ordered]. If Freed is
// true, an operator deletes A's key on one node after another, and the search checks
// [Final]. Nodes may then restart with their data once the operator has finished.
type Renewal struct {
	RenewalRules
	Nodes      int  // number of nodes, at most 5
	Extensions int  // number of extensions, at most 4
	Overlap    int  // number of earlier extensions whose replies A still handles
	Freed      bool // an operator deletes A's key, and there is no client B
}

// RenewalRules are the parts of a [Renewal] that flawed variants replace.
type RenewalRules struct {
	// MayRestore decides where to restore the key, like [protocol.Placement.MayRestore].
	MayRestore func(p *protocol.Placement, extension int, found []protocol.KeyStatus, votes quorum.Tally, i int) bool
	// Restore handles a restore on a node, like [Node.Acquire].
	Restore func(n Node, t Token, fence Counter) (Node, Counter)

	IgnoresPending bool // a flaw: a node counts for the anchor although its restore was outstanding
	DeletesOnce    bool // a flaw: the operator finishes after one deletion on each node
}

// ShippedRenewal returns the rules that redlock implements.
func ShippedRenewal() RenewalRules {
	return RenewalRules{MayRestore: (*protocol.Placement).MayRestore, Restore: Node.Acquire}
}

const (
	maxExtensions = 4

	tokenA, tokenB Token   = 1, 2
	fenceA         Counter = 1
)

// A renewalState is a snapshot of a Renewal. Extensions are numbered from 1.
type renewalState struct {
	at             [maxNodes]site // each node, and what the clients know about it
	latest, anchor uint8          // numbers of A's latest extension and of its anchor; see protocol.Placement
	won            uint8          // the latest extension that succeeded
	overdue        uint8          // bit set of extensions that counted a key which has since expired
	expired        bool           // A is no longer valid
	bGaveUp        bool           // B has abandoned its attempt
	freedAfter     uint8          // first extension that starts after the operator has finished; 0 until then
}

// A site is a node, together with what the clients know about it.
type site struct {
	Node
	extended, anchored, restored, vanished uint8 // numbers of extensions, as in protocol.NodeHistory

	executed  uint8                                 // the latest extension that the node has executed or skipped
	found     [maxExtensions + 1]protocol.KeyStatus // the node's reply to each extension, by number
	unsettled uint8                                 // bit set of extensions that started while a restore was outstanding
	restoring bool                                  // a restore is outstanding
	confirmed bool                                  // the node has confirmed A's key since its latest restore or restart
	relied    bool                                  // A's validity relies on the key
	deleted   bool                                  // with DeletesOnce, the operator has handled this node
	grantToB  Counter                               // counter value that the node granted to B, or zero
}

// A renewalStep describes a move. text refers to the node as %[1]d and to the
// extension as %[2]d.
type renewalStep struct {
	text            string // format of the description
	node, extension uint8  // index of the node and number of the extension, for text
}

func (s renewalStep) String() string { return fmt.Sprintf(s.text+"%.0[3]s", s.node+1, s.extension, "") }

// A yielder receives a move, and the property that it violates.
type yielder func(step renewalStep, to renewalState, broken Property)

// A RenewalResult is the outcome of [Renewal.Search].
type RenewalResult struct {
	States int      // states visited
	Broken Property // the violated property, or Intact
	Steps  []string // a shortest counterexample, if a property is violated
}

// Search explores the model breadth-first until it finds a violation or has visited
// every state.
func (m *Renewal) Search() (r RenewalResult) {
	type entry struct {
		state renewalState
		step  renewalStep
		from  int32
	}
	var queue []entry
	seen := map[renewalState]struct{}{}
	add := func(e entry) {
		key := m.canonical(e.state)
		if _, ok := seen[key]; !ok {
			seen[key], queue = struct{}{}, append(queue, e)
		}
	}
	for held := quorum.Majority(m.Nodes); held <= m.Nodes; held++ {
		var s renewalState
		for n := range held {
			s.at[n] = site{Node: Node{tokenA, fenceA}, confirmed: true, relied: !m.Freed && n < quorum.Majority(m.Nodes)}
		}
		add(entry{s, renewalStep{"A holds the lock on nodes 1 to %[1]d", uint8(held - 1), 0}, none})
	}
	for i := 0; i < len(queue) && r.Broken == Intact; i++ {
		m.moves(queue[i].state, func(step renewalStep, to renewalState, broken Property) {
			switch {
			case r.Broken != Intact:
			case broken == Intact:
				add(entry{to, step, int32(i)})
			default:
				r.Broken, r.Steps = broken, []string{step.String()}
				for j := int32(i); j != none; j = queue[j].from {
					r.Steps = append(r.Steps, queue[j].step.String())
				}
				slices.Reverse(r.Steps)
			}
		})
	}
	r.States = len(queue)
	return r
}

// canonical returns s with its nodes sorted, because they are interchangeable.
func (m *Renewal) canonical(s renewalState) renewalState {
	slices.SortFunc(s.at[:m.Nodes], func(a, b site) int {
		x, y := a.sortKey(), b.sortKey()
		return bytes.Compare(x[:], y[:])
	})
	return s
}

// sortKey returns all fields of at as bytes, by which canonical orders the nodes.
func (at *site) sortKey() (key [14 + maxExtensions]byte) {
	key = [...]byte{byte(at.Owner), byte(at.Counter), at.extended, at.anchored, at.restored, at.vanished, at.executed, at.unsettled, byte(at.grantToB), len(key) - 1: 0}
	for i, set := range [...]bool{at.restoring, at.confirmed, at.relied, at.deleted} {
		if set {
			key[9+i] = 1
		}
	}
	for i, f := range at.found {
		key[13+i] = byte(f)
	}
	return key
}
