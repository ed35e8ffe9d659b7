package fencemodel

import (
	"github.com/quorumlock/quorumlock/fence"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/protocol"
)

// decide appends the client-side moves of attempt a. Once a quorum has granted, the client takes the
// largest granted value as its fencing token. If a quorum reported exactly that value, the attempt
// succeeds. Otherwise the client sends stamps. It may also abandon the attempt or end its lease.
func (m *Model) decide(s *state, a int, list []move) []move {
	at := &s.attempts[a]
	if at.phase == holding {
		to := *s
		to.attempts[a].phase = ended
		return append(list, move{step{kind: ends, attempt: a}, to})
	}
	if !at.phase.collectsGrants() {
		return list
	}
	granted := at.granted()
	chosen := Counter(granted.Largest)
	switch {
	case granted.Agreed(m.Nodes) && at.phase != overdue:
		to := *s
		to.attempts[a].fence = chosen
		to.attempts[a].enter(m.afterReturn())
		list = append(list, move{step{kind: returns, attempt: a, fence: chosen}, to})
	case granted.Granted >= quorum.Majority(m.Nodes) && at.phase != stamping:
		to := *s
		to.attempts[a].choose(chosen, m.TimingHolds)
		list = append(list, move{step{kind: chooses, attempt: a, fence: chosen}, to})
	}
	to := *s
	to.attempts[a].enter(failed)
	return append(list, move{step{kind: givesUp, attempt: a}, to})
}

// afterReturn returns the phase that an attempt enters when it succeeds: holding if m.TimingHolds is
// set, and ended otherwise. Without TimingHolds, the model need not track whether a lease is still
// held: keys may expire at any time, and the checked properties only compare fencing tokens.
func (m *Model) afterReturn() phase {
	if m.TimingHolds {
		return holding
	}
	return ended
}

// granted summarizes the fencing tokens that the attempt has received.
func (at *attempt) granted() (granted protocol.Fences) {
	for _, d := range at.at {
		if d.granted != 0 {
			granted = granted.With(fence.Token(d.granted))
		}
	}
	return granted
}

// choose sets the attempt's fencing token. Grants of smaller values no longer
// count toward the quorum, so choose forgets them. If timingHolds is set, it
// keeps them, because the attempt must still fail if one of their keys expires.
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
		if at.at[n].granted != fence {
			at.at[n].granted = 0
		}
	}
}

// enter moves the attempt to phase p and clears at.floor and the recorded
// grants. p must be a phase that uses neither.
func (at *attempt) enter(p phase) {
	at.phase, at.floor = p, 0
	for n := range at.at {
		at.at[n].granted = 0
	}
}
