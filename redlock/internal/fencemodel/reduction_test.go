package fencemodel

import (
	"math/rand/v2"
	"testing"
)

// searchUnreduced searches m without merging symmetric states or skipping
// settled ones. It returns the states visited and the depth of the first
// violation, or 0 if there is none.
func searchUnreduced(m *Model) (states map[state]bool, broken int) {
	states = map[state]bool{}
	front := m.initialStates()
	for depth := 1; len(front) > 0; depth++ {
		var next []state
		for _, s := range front {
			for _, mv := range m.moves(&s, nil) {
				if mv.step.kind == returns && m.violatedProperty(&s, mv.step.attempt, mv.step.fence) != Intact {
					return states, depth
				}
				if !states[mv.to] {
					states[mv.to] = true
					next = append(next, mv.to)
				}
			}
		}
		front = next
	}
	return states, 0
}

func TestReductionsCoverAllStates(t *testing.T) {
	for _, m := range []Model{
		{Protocol: Shipped(), TimingHolds: true, Nodes: 3, Attempts: 2, Counters: 1, Sends: 1},
		{Protocol: Shipped(), TimingHolds: false, Nodes: 2, Attempts: 2, Counters: 1, Proposals: 2, Sends: 1},
		{Protocol: Shipped(), TimingHolds: true, Nodes: 1, Attempts: 3, Proposals: 2, Sends: 1},
		{Protocol: ResendCounts(Shipped()), TimingHolds: true, Nodes: 2, Attempts: 2, Sends: 2},
	} {
		states, broken := searchUnreduced(&m)
		if broken != 0 {
			t.Fatalf("%+v: broken at depth %d", m, broken)
		}
		for _, s := range m.initialStates() {
			states[s] = true
		}
		keys := map[stateID]bool{}
		for s := range states {
			if !m.isSettled(&s) {
				keys[m.canonicalID(&s)] = true
			}
		}
		result := m.Search()
		t.Logf("%d states visited for %d", result.States, len(states))
		if result.Broken != Intact || result.States != len(keys) {
			t.Errorf("%d nodes, %d attempts: broken: %v, %d states visited of %d", m.Nodes, m.Attempts, result.Broken, result.States, len(keys))
		}
	}
}

func TestReductionsPreserveShortestTrace(t *testing.T) {
	m := Model{Protocol: Shipped(), TimingHolds: true, Nodes: 3, Attempts: 2, Sends: 1, Losses: 1}
	_, broken := searchUnreduced(&m)
	if result := m.Search(); result.Trace.Len() != broken {
		t.Errorf("got %d steps, want %d as without reductions", result.Trace.Len(), broken)
	}
}

func TestCanonicalIDIgnoresOnlyNumbering(t *testing.T) {
	m := Model{Protocol: Shipped(), Nodes: 3, Attempts: 3, Counters: 2, Proposals: 3, Sends: 2, Losses: 1}
	random := rand.New(rand.NewPCG(1, 2))
	for range 200 {
		s := m.initialStates()[random.IntN(len(m.initialStates()))]
		for range 30 {
			k := m.canonicalID(&s)
			if renumbered := renumber(&m, &s, random); m.canonicalID(&renumbered) != k {
				t.Fatalf("different IDs for\n%+v\nand\n%+v", s, renumbered)
			}
			back := m.unpack(k)
			if m.canonicalID(&back) != k {
				t.Fatalf("the ID of\n%+v\nunpacks to\n%+v", s, back)
			}
			list := m.moves(&s, nil)
			if len(list) == 0 {
				break
			}
			s = list[random.IntN(len(list))].to
		}
	}
}

// renumber returns s with its nodes and attempts randomly permuted.
func renumber(m *Model, s *state, random *rand.Rand) state {
	nodes, attempts := random.Perm(m.Nodes), random.Perm(m.Attempts)
	to := state{losses: s.losses}
	for a, newA := range attempts {
		to.attempts[newA] = s.attempts[a]
		for n, newN := range nodes {
			to.attempts[newA].at[newN] = s.attempts[a].at[n]
		}
	}
	for n, newN := range nodes {
		node := s.nodes[n]
		if node.Owner != 0 {
			node.Owner = token(attempts[node.Owner-1])
		}
		to.nodes[newN] = node
	}
	return to
}

func TestVisitedKeepsEveryKeyOnce(t *testing.T) {
	seen := newVisited()
	const n = 200_000
	for range 2 {
		for i := range uint64(n) {
			seen.add(stateID{i % 3, i}, int(i)-1)
		}
	}
	if len(seen.ids) != n {
		t.Fatalf("got %d IDs, want %d", len(seen.ids), n)
	}
	for i, k := range seen.pathTo(n - 1) {
		if k != (stateID{uint64(i) % 3, uint64(i)}) {
			t.Fatalf("key %d is %v", i, k)
		}
	}
}
