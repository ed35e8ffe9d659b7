package fencemodel

import (
	"github.com/quorumlock/quorumlock/fence"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/protocol"
)

// decide appends the client-side moves of attempt a. With a quorum of grants,
// the client returns the largest fencing token if a quorum is at exactly that
// value, and otherwise chooses it and starts stamping. It may also abandon the
// attempt or end its lease.
func (m *Model) decide(s *state, a int, list []move) []move {
	at := &s.attempts[a]
	if at.phase == holding {
		to := *s
		to.attempts[a].phase = ended
		return append(list, move{step{what: ends, attempt: a}, to})
	}
	if !at.phase.listening() {
		return list
	}
	granted := at.granted()
	chosen := Counter(granted.Largest)
	switch {
	case granted.Agreed(m.Nodes) && at.phase != overdue:
		to := *s
		to.attempts[a].fence = chosen
		to.attempts[a].enter(m.afterReturn())
		list = append(list, move{step{what: returns, attempt: a, fence: chosen}, to})
	case granted.Granted >= quorum.Majority(m.Nodes) && at.phase != stamping:
		to := *s
		to.attempts[a].choose(chosen, m.TimingHolds)
		list = append(list, move{step{what: chooses, attempt: a, fence: chosen}, to})
	}
	to := *s
	to.attempts[a].enter(failed)
	return append(list, move{step{what: givesUp, attempt: a}, to})
}

// afterReturn returns the phase that follows a successful attempt. Without the
// timing assumption, keys may expire at any time and no property depends on
// whether a lease is still held, so the holding phase is skipped.
func (m *Model) afterReturn() phase {
	if m.TimingHolds {
		return holding
	}
	return ended
}

// granted summarizes the fencing tokens that the attempt has received.
func (at *attempt) granted() (granted protocol.Fences) {
	for _, d := range at.at {
		if d.heard != 0 {
			granted = granted.With(fence.Token(d.heard))
		}
	}
	return granted
}

// choose fixes the attempt's fencing token. Grants of smaller values then only
// mark keys that the attempt relies on, so they are dropped unless timingHolds.
func (at *attempt) choose(fence Counter, timingHolds bool) {
	at.fence = fence
	if at.phase == overdue {
		at.enter(failed)
		return
	}
	at.phase = stamping
	if timingHolds {
		return
	}
	for n := range at.at {
		if at.at[n].heard != fence {
			at.at[n].heard = 0
		}
	}
}

// enter moves to phase p and clears the recorded grants and the floor, which
// must be irrelevant in p.
func (at *attempt) enter(p phase) {
	at.phase, at.floor = p, 0
	for n := range at.at {
		at.at[n].heard = 0
	}
}
