package fencemodel

import (
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/protocol"
)

// moves yields all transitions from s.
func (m *Renewal) moves(s renewalState, yield yielder) {
	m.beginExtension(s, yield)
	for e := m.oldest(&s); e <= s.latest && !s.expired; e++ {
		m.decideExtension(s, e, yield)
		for n := range uint8(m.Nodes) {
			m.extend(s, e, n, yield)
		}
	}
	for n := range uint8(m.Nodes) {
		m.restore(s, n, yield)
	}
	if m.Freed {
		m.free(s, yield)
	} else {
		m.compete(s, yield)
		m.expire(s, yield)
	}
}

// oldest returns the oldest extension whose replies A still handles.
func (m *Renewal) oldest(s *renewalState) uint8 { return uint8(max(1, int(s.latest)-m.Overlap)) }

// beginExtension yields the move in which A starts an extension, and forgets any beyond m.Overlap.
func (m *Renewal) beginExtension(s renewalState, yield yielder) {
	if s.expired || int(s.latest) == m.Extensions {
		return
	}
	s.latest++
	dropped := m.oldest(&s) - 1
	s.overdue &^= 1 << dropped
	for n := range m.Nodes {
		at := &s.at[n]
		at.found[dropped], at.executed = protocol.Silent, max(at.executed, dropped)
		at.unsettled &^= 1 << dropped
		if at.restoring && !m.IgnoresPending {
			at.unsettled |= 1 << s.latest
		}
	}
	yield(renewalStep{"A begins extension %[2]d", 0, s.latest}, s, Intact)
}

// extend yields the move in which node n executes extension e. An extension does not
// change the node, so one whose reply is lost is the same as one that is skipped.
func (m *Renewal) extend(s renewalState, e, n uint8, yield yielder) {
	at := &s.at[n]
	if e <= at.executed {
		return
	}
	at.executed = e
	at.restoring = at.restoring && e <= at.restored // the node skips a restore that was sent earlier
	text := "node %[1]d denies extension %[2]d"
	switch {
	case at.Extend(tokenA):
		at.found[e], at.confirmed, text = protocol.Kept, true, "node %[1]d grants extension %[2]d"
		if at.unsettled&(1<<e) != 0 {
			at.found[e] = protocol.Gained
		}
	case at.confirmed:
		at.found[e] = protocol.Vanished
	default:
		at.found[e] = protocol.Missing
	}
	at.unsettled &^= 1 << e
	p := m.placement(&s)
	found, _ := m.keyStatuses(&s, e)
	p.Record(int(e), found)
	s.store(p)
	yield(renewalStep{text, n, e}, s, Intact)
}

// decideExtension yields the moves in which A acts on the replies to extension e.
func (m *Renewal) decideExtension(s renewalState, e uint8, yield yielder) {
	found, votes := m.keyStatuses(&s, e)
	if quorum.Decide(votes) == quorum.Won && s.overdue&(1<<e) == 0 && e > s.won {
		step := renewalStep{"extension %[2]d succeeds", 0, e}
		switch {
		case s.freedAfter != 0 && e >= s.freedAfter:
			yield(step, s, Final)
		case !m.Freed:
			to := s
			to.won = e
			for n, f := range found {
				to.at[n].relied = f == protocol.Kept || f == protocol.Gained
			}
			yield(step, to, Intact)
		}
	}
	for n := range m.Nodes {
		if p := m.placement(&s); !s.at[n].restoring && m.MayRestore(p, int(e), found, votes, n) {
			to := s
			p.Restore(n)
			to.store(p)
			to.at[n].restoring, to.at[n].confirmed = true, false
			yield(renewalStep{"A sends a restore to node %[1]d after extension %[2]d", uint8(n), e}, to, Intact)
		}
	}
}

// restore yields the moves in which node n executes a restore, even if A has expired.
func (m *Renewal) restore(s renewalState, n uint8, yield yielder) {
	at := &s.at[n]
	if !at.restoring {
		return
	}
	var granted Counter
	at.Node, granted = m.Restore(at.Node, tokenA, fenceA)
	at.restoring = false
	if m.Freed {
		at.Counter = fenceA // nothing reads it
	}
	yield(renewalStep{"node %[1]d executes the restore, reply lost", n, 0}, s, Intact)
	at.confirmed = granted != 0
	yield(renewalStep{"node %[1]d executes the restore", n, 0}, s, Intact)
}

// free yields the operator's moves, and the restarts that follow them.
func (m *Renewal) free(s renewalState, yield yielder) {
	finished := s.freedAfter == 0
	for n := range uint8(m.Nodes) {
		to := s
		switch at := &to.at[n]; {
		case s.freedAfter != 0:
			at.confirmed, at.executed = false, max(at.executed, s.freedAfter-1)
			yield(renewalStep{"node %[1]d restarts", n, 0}, to, Intact)
		case m.DeletesOnce && !at.deleted, !m.DeletesOnce && at.Owner == tokenA:
			at.Node, _ = at.Release(tokenA)
			at.deleted, finished = m.DeletesOnce, false
			yield(renewalStep{"the operator deletes the key on node %[1]d", n, 0}, to, Intact)
		}
	}
	if finished {
		s.freedAfter = s.latest + 1
		yield(renewalStep{"the operator finishes", 0, 0}, s, Intact)
	}
}

// compete yields B's moves. The model ends when B returns, so B needs no stamps.
func (m *Renewal) compete(s renewalState, yield yielder) {
	var granted protocol.Fences
	for n := range uint8(m.Nodes) {
		to := s
		switch at := &to.at[n]; {
		case at.grantToB != 0:
			granted = granted.With(toFence(at.grantToB))
		case !s.bGaveUp && at.Owner == 0:
			at.Node, at.grantToB = at.Acquire(tokenB, 0)
			yield(renewalStep{"node %[1]d grants B's request", n, 0}, to, Intact)
		case s.bGaveUp && at.Owner == tokenB:
			at.Node, _ = at.Release(tokenB)
			yield(renewalStep{"B's key on node %[1]d is released or expires", n, 0}, to, Intact)
		}
	}
	switch step := (renewalStep{"B returns", 0, 0}); {
	case granted.Granted < quorum.Majority(m.Nodes):
	case !s.expired:
		yield(step, s, Exclusive)
	case Counter(granted.Largest) <= fenceA:
		yield(step, s, Ordered)
	}
	s.bGaveUp = true
	for n := range s.at {
		s.at[n].grantToB = 0
	}
	yield(renewalStep{"B gives up", 0, 0}, s, Intact)
}

// expire yields the moves in which A or one of its keys expires.
func (m *Renewal) expire(s renewalState, yield yielder) {
	ended := renewalState{expired: true, bGaveUp: s.bGaveUp}
	for n := range uint8(m.Nodes) {
		at := s.at[n]
		ended.at[n] = site{Node: at.Node, restoring: at.restoring, grantToB: at.grantToB}
		if at.Owner != tokenA || at.relied {
			continue
		}
		to := s
		to.at[n].Owner = 0
		for e, f := range at.found {
			if f == protocol.Kept || f == protocol.Gained {
				to.overdue |= 1 << e
			}
		}
		yield(renewalStep{"A's key on node %[1]d expires", n, 0}, to, Intact)
	}
	yield(renewalStep{"A expires", 0, 0}, ended, Intact)
}

// keyStatuses returns the replies to extension e, and their tally.
func (m *Renewal) keyStatuses(s *renewalState, e uint8) (found []protocol.KeyStatus, votes quorum.Tally) {
	found = make([]protocol.KeyStatus, m.Nodes)
	for n := range found {
		found[n] = s.at[n].found[e]
		switch found[n] {
		case protocol.Silent:
			votes.Unknown++
		case protocol.Kept, protocol.Gained:
			votes.Granted++
		default:
			votes.Denied++
		}
	}
	return found, votes
}

// placement returns a copy of A's Placement.
func (m *Renewal) placement(s *renewalState) *protocol.Placement {
	p := &protocol.Placement{Latest: int(s.latest), Anchor: int(s.anchor), Nodes: make([]protocol.NodeHistory, m.Nodes)}
	for n := range p.Nodes {
		at := &s.at[n]
		p.Nodes[n] = protocol.NodeHistory{Extended: int(at.extended), Anchored: int(at.anchored), Restored: int(at.restored), Vanished: int(at.vanished)}
	}
	return p
}

// store copies p into s as A's Placement. It is the inverse of Renewal.placement.
func (s *renewalState) store(p *protocol.Placement) {
	s.anchor = uint8(p.Anchor)
	for n, known := range p.Nodes {
		at := &s.at[n]
		at.extended, at.anchored = uint8(known.Extended), uint8(known.Anchored)
		at.restored, at.vanished = uint8(known.Restored), uint8(known.Vanished)
	}
}
