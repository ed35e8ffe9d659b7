package fencemodel

import (
	"github.com/quorumlock/quorumlock/fence"
	"github.com/quorumlock/quorumlock/redlock/internal/protocol"
)

func toFence(c Counter) fence.Token { return fence.Token(c) }

// A move is a transition: a step and the resulting state.
type move struct {
	step step
	to   state
}

// moves appends all transitions from s to list.
func (m *Model) moves(s *state, list []move) []move {
	begun := false
	for a := range m.Attempts {
		if s.attempts[a].phase == idle {
			if !begun { // idle attempts are interchangeable, so start only one
				list = m.begin(s, a, list)
				begun = true
			}
			continue
		}
		for n := range m.Nodes {
			list = m.request(s, a, n, list)
			list = m.stamp(s, a, n, list)
			list = m.release(s, a, n, list)
			list = m.expire(s, a, n, list)
		}
		list = m.decide(s, a, list)
	}
	for n := range m.Nodes {
		list = m.loseData(s, n, list)
	}
	return list
}

// begin appends the move in which the idle attempt a sends its acquire request to all nodes.
func (m *Model) begin(s *state, a int, list []move) []move {
	to := *s
	began := &to.attempts[a]
	began.phase = asking
	for n := range m.Nodes {
		began.at[n].sends = uint8(m.Sends)
	}
	for _, other := range s.attempts {
		if other.phase.returned() {
			began.floor = max(began.floor, other.fence)
		}
	}
	return append(list, move{step{kind: begins, attempt: a}, to})
}

// request appends the moves in which node n executes the acquire request of
// attempt a.
//
// A denial is not a move: it leaves the node unchanged, and the client can give
// up without being denied. A reply arrives immediately or never, because a late
// reply is equivalent to a client that waits before acting.
//
// Resending a request while its key exists only repeats the reply, so
// Model.Sends = 1 covers that case. A larger value is needed only for a
// duplicate that arrives after the key is gone, and for protocol variants in
// which a duplicate changes the node.
func (m *Model) request(s *state, a, n int, list []move) []move {
	asker := &s.attempts[a]
	if asker.at[n].sends == 0 {
		return list
	}
	last := Counter(0)
	for proposal := range m.Proposals + 1 {
		node, fence := m.Acquire(s.nodes[n], token(a), proposal)
		if fence == last { // denied, or the same as for a smaller proposal
			continue
		}
		last = fence
		to := *s
		to.nodes[n] = node
		to.attempts[a].at[n].sends--
		happened := step{kind: grants, attempt: a, node: n, fence: fence}
		if asker.phase.collectsGrants() {
			received := to
			received.attempts[a].recordGrant(n, fence)
			list = append(list, move{happened, received})
		}
		if node != s.nodes[n] {
			happened.replyLost = true
			list = append(list, move{happened, to})
		}
	}
	return list
}

// recordGrant records a grant from node n. Once the fencing token is chosen,
// only grants of exactly that value count.
func (at *attempt) recordGrant(n int, fence Counter) {
	switch {
	case at.phase != stamping:
		at.at[n].granted = fence
	case protocol.CountsForFence(toFence(fence), toFence(at.fence)):
		at.at[n].granted = at.fence
	}
}

// stamp appends the moves in which node n executes the stamp of attempt a.
// Every node may receive a stamp, even one that a real client would skip, so
// the protocol itself must reject invalid stamps.
func (m *Model) stamp(s *state, a, n int, list []move) []move {
	stamper := &s.attempts[a]
	if stamper.fence == 0 {
		return list
	}
	node, good := m.Stamp(s.nodes[n], token(a), stamper.fence)
	happened := step{kind: stamps, attempt: a, node: n, fence: stamper.fence}
	if good && stamper.phase == stamping && stamper.at[n].granted != stamper.fence {
		to := *s
		to.nodes[n] = node
		to.attempts[a].at[n].granted = stamper.fence
		list = append(list, move{happened, to})
	}
	if node != s.nodes[n] {
		to := *s
		to.nodes[n] = node
		happened.replyLost = true
		list = append(list, move{happened, to})
	}
	return list
}

// release appends the move in which node n executes the release of attempt a,
// which may arrive before or after the acquire request.
func (m *Model) release(s *state, a, n int, list []move) []move {
	releaser := &s.attempts[a]
	if releaser.phase != ended && releaser.phase != failed {
		return list
	}
	node := m.Release(s.nodes[n], token(a), releaser.fence)
	if node == s.nodes[n] {
		return list
	}
	to := *s
	to.nodes[n] = node
	return append(list, move{step{kind: releases, attempt: a, node: n}, to})
}

// expire appends the move in which the key of attempt a expires on node n. If
// m.TimingHolds is set, the key cannot expire while the attempt holds the lock.
// If it expires earlier, but after the attempt counted the node's grant, the
// attempt has run out of validity and cannot succeed.
func (m *Model) expire(s *state, a, n int, list []move) []move {
	owner := &s.attempts[a]
	if s.nodes[n].Owner != token(a) || m.TimingHolds && owner.phase == holding {
		return list
	}
	to := *s
	to.nodes[n].Owner = 0
	if m.TimingHolds && owner.at[n].granted != 0 {
		to.attempts[a].markOverdue()
	}
	return append(list, move{step{kind: expires, attempt: a, node: n}, to})
}

// markOverdue records that the attempt can no longer succeed. The client may be
// unaware of this and still send stamps.
func (at *attempt) markOverdue() {
	if at.phase == stamping {
		at.enter(failed)
	} else {
		at.phase = overdue
	}
}

// loseData appends the move in which node n loses its key and counter.
func (m *Model) loseData(s *state, n int, list []move) []move {
	if s.losses == 0 || s.nodes[n] == (Node{}) {
		return list
	}
	to := *s
	to.losses--
	to.nodes[n] = Node{}
	return append(list, move{step{kind: loses, node: n}, to})
}
