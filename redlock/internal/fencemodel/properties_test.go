package fencemodel

import "testing"

func TestViolatedProperty(t *testing.T) {
	for _, test := range []struct {
		name   string
		other  attempt // competes with the attempt that returns fencing token 5
		floor  Counter
		holds  Property // violation expected with the timing assumption
		broken Property // violation expected without it
	}{
		{"no other attempt", attempt{}, 0, Intact, Intact},
		{"same token is held", attempt{phase: holding, fence: 5}, 0, Unique, Unique},
		{"same token was held", attempt{phase: ended, fence: 5}, 5, Unique, Unique},
		{"same token was chosen", attempt{phase: stamping, fence: 5}, 0, Intact, Intact},
		{"same token was chosen by a failed attempt", attempt{phase: failed, fence: 5}, 0, Intact, Intact},
		{"larger token was returned before it began", attempt{phase: ended, fence: 6}, 6, Ordered, Ordered},
		{"larger token was returned since", attempt{phase: ended, fence: 6}, 0, Successive, Intact},
		{"smaller token was returned since", attempt{phase: ended, fence: 4}, 0, Intact, Intact},
		{"larger token is held", attempt{phase: holding, fence: 6}, 0, Exclusive, Intact},
		{"smaller token is held", attempt{phase: holding, fence: 4}, 4, Exclusive, Intact},
	} {
		s := state{attempts: [maxAttempts]attempt{test.other, {phase: stamping, fence: 5, floor: test.floor}}}
		for timing, want := range map[bool]Property{timingHolds: test.holds, timingBroken: test.broken} {
			m := Model{Nodes: 3, Attempts: 2, TimingHolds: timing}
			if got := m.violatedProperty(&s, 1, 5); got != want {
				t.Errorf("%s, timing holds %v: %v, want %v", test.name, timing, got, want)
			}
		}
	}
}

func TestSettledMeansNoTwoCanReturn(t *testing.T) {
	for _, test := range []struct {
		phases  [maxAttempts]phase
		settled bool
	}{
		{[...]phase{idle, idle, idle}, false},
		{[...]phase{asking, failed, stamping}, false},
		{[...]phase{asking, failed, overdue}, true},
		{[...]phase{ended, failed, idle}, false},
		{[...]phase{holding, stamping, failed}, false},
		{[...]phase{holding, ended, failed}, true},
		{[...]phase{ended, overdue, failed}, true},
	} {
		var s state
		for a, p := range test.phases {
			s.attempts[a].phase = p
		}
		m := Model{Nodes: 3, Attempts: 3}
		if got := m.isSettled(&s); got != test.settled {
			t.Errorf("phases %v: settled %v", test.phases, got)
		}
	}
}
