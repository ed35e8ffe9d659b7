package fencemodel

import (
	"fmt"
	"strings"
)

// A Trace is the sequence of steps in one execution.
type Trace struct {
	nodes int   // number of nodes in the model
	first state // the initial state
	steps []move
}

// Len returns the number of steps.
func (t Trace) Len() int { return len(t.steps) }

// String returns one line per step, with a description followed by the
// resulting lock owner and counter of each node.
func (t Trace) String() string {
	var b strings.Builder
	line := func(i int, text string, s *state) {
		fmt.Fprintf(&b, "%3d  %-46s", i, text)
		for _, node := range s.nodes[:t.nodes] {
			fmt.Fprintf(&b, "  %s %d", name(node.Owner), node.Counter)
		}
		b.WriteByte('\n')
	}
	line(0, "initial owner and counter of each node", &t.first)
	for i := range t.steps {
		line(i+1, t.steps[i].step.String(), &t.steps[i].to)
	}
	return b.String()
}

// trace replays a path of state IDs. IDs do not preserve the numbering of nodes
// and attempts, so it uses the numbering of the first state throughout.
func (m *Model) trace(way []stateID) Trace {
	s := m.unpack(way[0])
	t := Trace{nodes: m.Nodes, first: s}
	for _, k := range way[1:] {
		for _, next := range m.moves(&s, nil) {
			if m.canonicalID(&next.to) == k {
				t.steps = append(t.steps, next)
				s = next.to
				break
			}
		}
	}
	return t
}

// A step describes the event in a move.
type step struct {
	kind      stepKind
	attempt   int     // index of the attempt that the step concerns
	node      int     // index of the node on which the step happens, if any
	fence     Counter // the value that is granted, chosen, stamped or returned
	replyLost bool    // the client never receives the reply
}

type stepKind uint8

const (
	begins stepKind = iota
	grants
	chooses
	stamps
	returns
	givesUp
	ends
	releases
	expires
	loses
)

func (s step) String() string {
	a, n := name(token(s.attempt)), s.node+1
	unheard := ""
	if s.replyLost {
		unheard = ", reply lost"
	}
	switch s.kind {
	case begins:
		return a + " begins"
	case grants:
		return fmt.Sprintf("node %d grants %d to %s%s", n, s.fence, a, unheard)
	case chooses:
		return fmt.Sprintf("%s chooses %d, the largest of a majority", a, s.fence)
	case stamps:
		return fmt.Sprintf("%s's stamp %d succeeds on node %d%s", a, s.fence, n, unheard)
	case returns:
		return fmt.Sprintf("%s returns fencing token %d", a, s.fence)
	case givesUp:
		return a + " gives up"
	case ends:
		return a + "'s lease ends"
	case releases:
		return fmt.Sprintf("%s's release reaches node %d", a, n)
	case expires:
		return fmt.Sprintf("%s's key on node %d expires", a, n)
	case loses:
		return fmt.Sprintf("node %d loses its data", n)
	}
	panic("fencemodel: unknown step kind")
}

// name returns the letter that stands for t in a trace, or "-" for no owner.
func name(t Token) string { return "-ABC"[t : t+1] }
