package fencemodel

// A Property is a safety property of every execution. [Unique] and [Ordered]
// are always required. [Successive] and [Exclusive] are required only if
// Model.TimingHolds is set. Only a [Renewal] checks [Final].
type Property uint8

// The properties that a search checks.
const (
	Intact     Property = iota // no property is violated
	Unique                     // no two attempts return the same fencing token
	Ordered                    // an attempt that begins after another has returned gets a larger fencing token
	Successive                 // an attempt that returns after a lease has ended gets a larger fencing token
	Exclusive                  // no attempt returns while another holds the lock
	Final                      // no extension that starts after a lease was freed succeeds
)

// String returns the property's name in lower case.
func (p Property) String() string {
	return [...]string{"intact", "unique", "ordered", "successive", "exclusive", "final"}[p]
}

// violatedProperty returns the property that is violated if attempt a returns
// fence in state s, or Intact.
func (m *Model) violatedProperty(s *state, a int, fence Counter) Property {
	for i := range m.Attempts {
		if other := &s.attempts[i]; other.phase.returned() && other.fence == fence {
			return Unique
		}
	}
	if fence < s.attempts[a].floor {
		return Ordered
	}
	if !m.TimingHolds {
		return Intact
	}
	for i := range m.Attempts {
		if other := &s.attempts[i]; other.phase == ended && other.fence > fence {
			return Successive
		}
	}
	for i := range m.Attempts {
		if s.attempts[i].phase == holding {
			return Exclusive
		}
	}
	return Intact
}

// isSettled reports whether the search can skip s because no violation can
// follow. Every property relates two successful attempts and can fail only when
// the second returns.
func (m *Model) isSettled(s *state) bool {
	mayReturn, returned := 0, 0
	for i := range m.Attempts {
		switch p := s.attempts[i].phase; {
		case p.mayReturn():
			mayReturn++
		case p.returned():
			returned++
		}
	}
	return mayReturn == 0 || mayReturn+returned < 2
}
