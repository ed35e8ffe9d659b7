package turn

import "hash/fnv"

// AllNodes is the value of [Contenders.First] that means to contact all nodes at
// once.
const AllNodes = -1

// Contenders tracks the competing clients that one Acquire call has observed.
//
// When a lock changes holders quickly, a waiter must poll often, and most polls
// fail. All waiters therefore try the same node first, and contact the others
// only if it grants. Most attempts then cost one command, and that node breaks
// the tie between waiters that could otherwise split the vote.
type Contenders struct {
	First    int // index of the node to try first, or AllNodes
	Failures int // argument for the next call to Config.Backoff

	key     string   // the key as stored on the nodes
	holders []string // from the latest attempt that reported a holder
	passed  int      // number of holder changes observed
	same    int      // attempts that have seen the current holder again
}

// Limits on Failures while the lock keeps changing holders. With the default
// backoff, a waiter pauses for up to 32 ms after one change, and up to 8 ms
// after many.
const (
	patient = 5
	eager   = 2
)

// pollsPerStep is how many attempts must see the same holder for the limit on
// Failures to rise by one. With the default backoff, a waiter's longest pause
// then grows by about Yield for each second that the key is held. So does the
// time for which the holder leaves the key free afterward, so a waiter rarely
// misses it.
const pollsPerStep = 128

// NewContenders returns the initial state for attempts on key.
func NewContenders(key string) Contenders { return Contenders{key: key, First: AllNodes, Failures: -1} }

// Expect assumes that the key is contended: the next attempt tries a single
// node first, and the backoff skips its shortest delays.
func (r *Contenders) Expect(nodes int) { r.First, r.Failures = FirstNode(r.key, nodes), patient-2 }

// FirstNode returns the index of the node to try first. It depends only on the
// key and the number of nodes, so competitors agree on it.
func FirstNode(key string, nodes int) int {
	h := fnv.New32a()
	h.Write([]byte(key))
	return int(h.Sum32() % uint32(nodes))
}

// Learn updates r after a failed attempt. holders has the token digest that each
// node reported, or "" if unknown; Learn retains it. enough indicates that enough
// nodes voted. If not, the next attempt contacts all nodes, because a single node
// cannot reveal a missing quorum.
//
// Each call increments Failures. While the lock keeps changing holders,
// Failures is capped, and the cap drops with each change so that long-time
// waiters do not starve.
func (r *Contenders) Learn(holders []string, enough bool) {
	r.Failures++
	r.First = AllNodes
	first := FirstNode(r.key, len(holders))
	for i := range holders {
		n := (first + i) % len(holders)
		if holders[n] == "" {
			continue
		}
		switch {
		case holderChanged(r.holders, holders, first):
			r.passed, r.same = r.passed+1, 0
			r.Failures = min(r.Failures, max(eager, patient-r.passed))
			if r.passed%8 != 0 && enough { // periodically contact all nodes to check the quorum
				r.First = n
			}
		case r.passed > 0 && enough:
			r.same++
			r.Failures = min(r.Failures, max(eager+1, patient-r.passed)+r.same/pollsPerStep)
			// Contact all nodes only occasionally, because that can split the
			// vote of a competitor that is still acquiring. It is needed
			// because the reported token may be a stale one that only this node
			// has.
			if r.same%8 != 0 {
				r.First = n
			}
		}
		r.holders = holders
		return
	}
}

// holderChanged reports whether the holder differs between two attempts, according
// to the first node, counting from index first, that reported one to both.
//
// Two nodes are never compared, because one may have a stale token. Nor can the node
// be fixed in advance: an attempt ends once a majority has denied it, so the nodes
// that report vary.
func holderChanged(before, after []string, first int) bool {
	for i := range before {
		if n := (first + i) % len(before); before[n] != "" && after[n] != "" {
			return before[n] != after[n]
		}
	}
	return false
}
