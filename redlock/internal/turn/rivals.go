package turn

import "hash/fnv"

// Everyone is what [Rivals.First] is when all nodes are to be asked at once.
const Everyone = -1

// Rivals is what a call of Acquire has learnt of those it is behind.
//
// Who waits in another process for a lock that passes from hand to hand has to ask
// often to find it free, and asks in vain nearly always. So it asks one node first,
// the same as its rivals do, and the others only if that one grants: most attempts
// then cost one command, and of two rivals that find the lock free at once one is
// stopped there, where otherwise they might split the votes.
type Rivals struct {
	First    int // the node to ask before the others, or Everyone
	Failures int // what Config.Backoff is to be asked for

	key    string // the name that nodes know
	seen   int    // the node that has told the holder
	holder string // the digest of the token there
	passed int    // how often the lock was seen with yet another holder
	same   int    // attempts that have seen the current holder again
}

// Bounds of Failures while the lock is passed on: with the default back-off, pauses of up to
// 32 ms for who has been passed over once, and up to 8 ms for who has been passed over for long.
const (
	patient = 5
	eager   = 2
)

// pollsPerStep is how many attempts must see the same holder for the bound to
// rise by one. With the default backoff, the longest pause then stays near
// Yield per second of holding time, so a waiter rarely misses a yield.
const pollsPerStep = 128

// NewRivals prepares for attempts on key.
func NewRivals(key string) Rivals { return Rivals{key: key, First: Everyone, Failures: -1} }

// Expect prepares for rivals.
func (r *Rivals) Expect(nodes int) { r.First, r.Failures = r.firstNode(nodes), patient-2 }

// firstNode is the number of the node to begin with.
func (r *Rivals) firstNode(nodes int) int {
	h := fnv.New32a()
	h.Write([]byte(r.key))
	return int(h.Sum32() % uint32(nodes))
}

// Learn takes what the nodes said to an attempt that has failed: who holds the key, by the
// digest of the token, "" for nobody known; and whether enough of them voted. If not, the
// lack of them is why the attempt failed, and one node alone would not show it.
//
// Failures grows with each. While the lock is passed on, it has a bound, which is
// the lower the more often the caller has been passed over, that all get their turn.
func (r *Rivals) Learn(nodes int, holderOn func(node int) string, enough bool) {
	r.Failures++
	r.First = Everyone
	first := r.firstNode(nodes)
	for i := range nodes {
		n := (first + i) % nodes
		holder := holderOn(n)
		if holder == "" {
			continue
		}
		switch {
		case r.holder != "" && r.seen == n && r.holder != holder:
			r.passed, r.same = r.passed+1, 0
			r.Failures = min(r.Failures, max(eager, patient-r.passed))
			if r.passed%8 != 0 && enough { // one node knows nothing of a quorum
				r.First = n
			}
		case r.passed > 0 && enough:
			r.same++
			r.Failures = min(r.Failures, max(eager+1, patient-r.passed)+r.same/pollsPerStep)
			// Querying all nodes can split the vote of a competitor that is still acquiring,
			// but is needed now and then: the token may be a stale one on this node alone.
			if r.same%8 != 0 {
				r.First = n
			}
		}
		r.seen, r.holder = n, holder
		return
	}
}
