package fencemodel

// A Token is the lock token of an attempt. Zero means no owner.
type Token uint8

// A Counter is the value of a fence counter, or a fencing token. Granted values
// are always greater than zero.
type Counter uint8

// A Node is one node's state for one lock. The zero Node has no data. Its
// methods are pure equivalents of the Lua scripts.
type Node struct {
	Owner   Token   // value of the lock key; zero if the key does not exist
	Counter Counter // value of the fence counter
}

// Acquire models acquire.lua. It returns the new state and the fencing token
// granted to t, or 0 if another token owns the lock. proposal is the fencing
// token that the client suggests from its clock, after the node has capped it.
// A resent request is granted again without changing the state.
func (n Node) Acquire(t Token, proposal Counter) (Node, Counter) {
	switch n.Owner {
	case t:
		return n, n.Counter
	case 0:
		n = Node{t, max(n.Counter+1, proposal)}
		return n, n.Counter
	default:
		return n, 0
	}
}

// Stamp models stamp.lua. It returns the new state and reports whether t set
// the counter to exactly fence while owning the lock.
func (n Node) Stamp(t Token, fence Counter) (Node, bool) {
	if n.Owner != t || n.Counter > fence {
		return n, false
	}
	n.Counter = fence
	return n, true
}

// Extend models extend.lua. It reports whether t owns the lock. The model has no
// TTLs, so the state does not change.
func (n Node) Extend(t Token) bool { return n.Owner == t }

// Release models release.lua. It returns the new state and reports whether t
// owned the lock.
func (n Node) Release(t Token) (Node, bool) {
	if n.Owner != t {
		return n, false
	}
	n.Owner = 0
	return n, true
}
