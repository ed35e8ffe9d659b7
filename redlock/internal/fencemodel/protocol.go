package fencemodel

// A Protocol defines how nodes handle an attempt's messages. Clients behave the
// same in all protocols.
type Protocol struct {
	// Acquire handles an acquire request, like [Node.Acquire].
	Acquire func(n Node, t Token, proposal Counter) (Node, Counter)
	// Stamp handles a stamp, like [Node.Stamp].
	Stamp func(n Node, t Token, fence Counter) (Node, bool)
	// Release handles a release. fence is 0 if the attempt chose no fencing token.
	Release func(n Node, t Token, fence Counter) Node
}

// Shipped returns the protocol that redlock's scripts implement.
func Shipped() Protocol {
	return Protocol{
		Acquire: Node.Acquire,
		Stamp:   Node.Stamp,
		Release: func(n Node, t Token, _ Counter) Node {
			n, _ = n.Release(t)
			return n
		},
	}
}
