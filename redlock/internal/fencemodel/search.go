package fencemodel

import "fmt"

// A Result is the outcome of [Model.Search].
type Result struct {
	States int      // states visited, excluding those that cannot lead to a violation
	Depth  int      // number of steps to the violation, or to the last state visited
	Broken Property // the violated property, or Intact if the exhaustive search found none
	Trace  Trace    // a shortest counterexample, if a property is violated
}

// String returns a summary of the search, including any counterexample.
func (r Result) String() string {
	if r.Broken == Intact {
		return fmt.Sprintf("%d states visited, depth %d: no violation", r.States, r.Depth)
	}
	return fmt.Sprintf("%d states visited: property %q violated after %d steps\n%v", r.States, r.Broken, len(r.Trace.steps), r.Trace)
}

// Search explores the model breadth-first until it finds a violation or has
// visited every state. It uses about 60 bytes per state. It panics if m exceeds
// the limits documented on [Model].
func (m *Model) Search() Result {
	if m.Nodes > maxNodes || m.Attempts > maxAttempts || m.idBits() > 128 ||
		m.Sends >= 1<<sendsBits || m.Losses >= 1<<lossesBits {
		panic("fencemodel: model too large")
	}
	seen := newVisited()
	for _, s := range m.initialStates() {
		seen.add(m.canonicalID(&s), none)
	}
	var list []move
	for i := 0; i < len(seen.ids); i++ {
		s := m.unpack(seen.ids[i])
		list = m.moves(&s, list[:0])
		for j := range list {
			next := &list[j]
			if next.step.kind == returns {
				if p := m.violatedProperty(&s, next.step.attempt, next.step.fence); p != Intact {
					way := append(seen.pathTo(i), m.canonicalID(&next.to))
					return Result{States: len(seen.ids), Depth: len(way) - 1, Broken: p, Trace: m.trace(way)}
				}
			}
			if !m.isSettled(&next.to) {
				seen.add(m.canonicalID(&next.to), i)
			}
		}
	}
	last := len(seen.ids) - 1
	return Result{States: len(seen.ids), Depth: len(seen.pathTo(last)) - 1}
}
