// Package fencemodel is a model checker for redlock's fencing protocol. It explores every execution
// of a few nodes and attempts, and reports whether a fencing token can repeat or decrease.
//
//   - An attempt is one client's effort to acquire the lock. It returns when it succeeds.
//   - A stamp raises a node's fence counter to the fencing token that an attempt has chosen.
//   - A state is a snapshot of nodes and clients. A move is one step, and the state that it leads
//     to.
//   - The timing assumption is that no key expires while an attempt or lease relies on it.
//   - A [Renewal] is a second model. It follows one lease, A, through extensions and restores of
//     its key, while a client B competes for the lock or an operator frees it.
//
// Modeled clients call the same functions in package protocol as production code. [Node]
// reimplements the Lua scripts. Requests, replies, stamps and releases may be delayed, lost or
// duplicated. Keys may expire and attempts may be abandoned at any time.
//
// An exhaustive search is a proof only for the model size searched. The protocols in variants.go,
// which each change one or two rules, show that this size is enough to expose flaws: removing a
// necessary rule violates a property within 13 steps.
//
// The package has no goroutines or mutexes. Read PROOFS.md first, and then model.go.
package fencemodel

// A Model is a protocol together with bounds that are small enough for an exhaustive search.
type Model struct {
	Protocol
	TimingHolds bool    // the timing assumption: no key expires while an attempt or lease relies on it
	Nodes       int     // number of nodes, at most 5
	Attempts    int     // number of attempts, at most 3, or 2 with more than 3 nodes
	Counters    Counter // largest initial counter value; the lowest counter starts at 0
	Proposals   Counter // largest proposed fencing token; each grant tries every value up to it
	Sends       int     // how many times a node may execute one request, at most 3; see request
	Losses      int     // total number of data losses allowed, at most 3
}

const (
	maxNodes    = 5
	maxAttempts = 3
)

// A state is a snapshot of all nodes and attempts. Messages are implicit: a pending request may be
// executed at any later time or never, and a stamp or release any number of times once it exists.
type state struct {
	nodes    [maxNodes]Node
	attempts [maxAttempts]attempt
	losses   uint8 // data losses still allowed
}

// An attempt is the state of one attempt to acquire the lock. Fields that can no longer affect the
// execution are zeroed, so that equivalent states are equal.
type attempt struct {
	phase phase
	fence Counter            // the fencing token, once chosen
	floor Counter            // largest fencing token returned before the attempt began; cleared on return
	at    [maxNodes]exchange // the attempt's state with respect to each node
}

// An exchange is the state of an attempt with respect to one node.
type exchange struct {
	sends   uint8   // how many more times the node may execute the request
	granted Counter // counter value of the node's grant or stamp, once received; cleared on return
}

// A phase is how far an attempt has progressed.
type phase uint8

const (
	idle     phase = iota // has not begun
	asking                // collecting grants
	overdue               // collecting grants, but too late to succeed
	stamping              // has chosen its fencing token
	holding               // has returned its fencing token and holds the lock
	ended                 // no longer holds the lock
	failed                // will never hold the lock
)

func (p phase) collectsGrants() bool { return p == asking || p == overdue || p == stamping }
func (p phase) mayReturn() bool      { return p == idle || p == asking || p == stamping }
func (p phase) returned() bool       { return p == holding || p == ended }

// token returns the lock token of the attempt with the given index.
func token(attempt int) Token { return Token(attempt + 1) }

// initialStates returns the start states of a search, with no lock held and no
// message in flight. The counters are sorted because nodes are interchangeable,
// and the lowest is 0 because only their differences matter.
func (m *Model) initialStates() []state {
	states := []state{{losses: uint8(m.Losses)}}
	for n := 1; n < m.Nodes; n++ {
		var longer []state
		for _, s := range states {
			for c := s.nodes[n-1].Counter; c <= m.Counters; c++ {
				s.nodes[n].Counter = c
				longer = append(longer, s)
			}
		}
		states = longer
	}
	return states
}
