package fencemodel

// FarEnough returns the naive protocol, in which a stamp succeeds once the
// counter is at least the fencing token, regardless of which attempt raised it.
func FarEnough() Protocol {
	p := Shipped()
	p.Stamp = func(n Node, _ Token, fence Counter) (Node, bool) {
		n.Counter = max(n.Counter, fence)
		return n, true
	}
	return p
}

// OwnedFarEnough returns a protocol in which a stamp requires ownership of the
// lock but accepts a counter that is already above the fencing token.
func OwnedFarEnough() Protocol {
	p := Shipped()
	p.Stamp = func(n Node, t Token, fence Counter) (Node, bool) {
		if n.Owner != t {
			return n, false
		}
		n.Counter = max(n.Counter, fence)
		return n, true
	}
	return p
}

// Unowned returns a protocol in which a stamp must raise the counter but does
// not require ownership of the lock.
func Unowned() Protocol {
	p := Shipped()
	p.Stamp = func(n Node, _ Token, fence Counter) (Node, bool) {
		if n.Counter >= fence {
			return n, false
		}
		n.Counter = fence
		return n, true
	}
	return p
}

// ResendCounts returns a variant of p in which a resent request raises the
// counter again.
func ResendCounts(p Protocol) Protocol {
	p.Acquire = func(n Node, t Token, proposal Counter) (Node, Counter) {
		if n.Owner == t {
			n.Owner = 0
		}
		return n.Acquire(t, proposal)
	}
	return p
}

// ReleaseRaises returns a variant of p in which a release raises the counter to
// the fencing token, even if another attempt owns the lock.
func ReleaseRaises(p Protocol) Protocol {
	p.Release = func(n Node, t Token, fence Counter) Node {
		n, _ = n.Release(t)
		n.Counter = max(n.Counter, fence)
		return n
	}
	return p
}
