package turn

import (
	"hash/fnv"
	"math/bits"
	"slices"

	"github.com/quorumlock/quorumlock/quorum"
)

// AllNodes is the result of [Contenders.First] that means to contact all nodes at
// once.
const AllNodes = -1

// Contenders tracks the competing clients that a process has observed while it waits
// for a key.
//
// When a lock changes holders quickly, a waiter must poll often, and most polls
// fail. All waiters therefore try the same node first, and contact the others
// only if it grants. Most attempts then cost one command, and that node breaks
// the tie between waiters that could otherwise split the vote.
type Contenders struct {
	Failures int // argument for the next call to Config.Backoff

	key      string   // the key as stored on the nodes
	staged   bool     // the next attempt tries one node first
	failing  uint16   // one bit for each node whose latest reply was an error or missing
	holders  []string // from the latest attempt that reported a holder
	seen     []string // the holder that each node has reported most recently
	lasting  uint16   // one bit for each node whose latest two votes reported the same holder
	attempts int      // number of failed attempts
	passed   int      // number of holder changes observed
	same     int      // attempts that have seen the current holder again
}

// A Reply is what an attempt has learned about one node. It is zero if the attempt did
// not query or await the node.
type Reply struct {
	Voted  bool   // it granted or denied
	Failed bool   // it could not vote, or did not in time
	Holder string // digest of the token that it reported, or ""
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
func NewContenders(key string) Contenders { return Contenders{key: key, Failures: -1} }

// Expect assumes that the key is contended: the next attempt tries a single
// node first, and the backoff skips its shortest delays.
func (r *Contenders) Expect() { r.staged, r.Failures = true, patient-2 }

// Blocker returns a node that keeps reporting the same holder, if the other nodes that reply
// promptly are no majority. An attempt cannot succeed until that node grants, and would only
// take the nodes on which the holder must restore its key. There is no blocker while too few
// nodes can vote, so that an attempt reports the outage.
func (r *Contenders) Blocker(nodes int, canVote, isPrompt func(i int) bool) (node int, ok bool) {
	if r.lasting == 0 {
		return 0, false
	}
	var voters, prompt uint16
	for i := range nodes {
		if r.failing&(1<<i) == 0 && canVote(i) {
			voters |= 1 << i
		}
		if isPrompt(i) { // a node that has failed may have recovered
			prompt |= 1 << i
		}
	}
	majority, start := quorum.Majority(nodes), FirstNode(r.key, nodes)
	for i := range nodes {
		n := (start + i) % nodes
		if r.lasting&voters&(1<<n) != 0 && bits.OnesCount16(voters) >= majority && bits.OnesCount16(prompt&^(1<<n)) < majority {
			return n, true
		}
	}
	return 0, false
}

// First returns the index of the node that the next attempt tries first, or AllNodes.
// It is the first from [FirstNode] on that can vote, so competitors agree on it as long
// as they see the same faults.
func (r *Contenders) First(nodes int, canVote func(i int) bool) int {
	start, first, voters := FirstNode(r.key, nodes), AllNodes, 0
	for i := range nodes {
		if n := (start + i) % nodes; r.failing&(1<<n) == 0 && canVote(n) {
			if voters++; voters == 1 {
				first = n
			}
		}
	}
	switch spare := voters - quorum.Majority(nodes); {
	case spare >= 0 && r.staged:
		return first
	case spare == 0 && r.same < bareRepeats && (r.attempts+1)%bareCheck != 0:
		// Every vote is needed. The first node's denial is then final, and an attempt on
		// the others could only defeat the competitor that has that node.
		return first
	}
	return AllNodes
}

// While only a bare majority can vote, an attempt still contacts all nodes now and then, to
// learn which have recovered or failed since.
const (
	bareCheck   = 64 // attempts between two such checks
	bareRepeats = 4  // attempts that see the same holder before the usual rules apply
)

// FirstNode returns the index of the node to try first if all can vote. It depends only
// on the key and the number of nodes.
func FirstNode(key string, nodes int) int {
	h := fnv.New32a()
	h.Write([]byte(key))
	return int(h.Sum32() % uint32(nodes))
}

// Learn updates r after a failed attempt. If too few nodes can vote, the next attempt
// contacts all of them, because a single node cannot reveal a missing quorum.
//
// Each call increments Failures. While the lock keeps changing holders,
// Failures is capped, and the cap drops with each change so that long-time
// waiters do not starve.
func (r *Contenders) Learn(replies []Reply) {
	r.Failures++
	r.staged, r.attempts = false, r.attempts+1
	holders, failed := make([]string, len(replies)), 0
	if r.seen == nil {
		r.seen = make([]string, len(replies))
	}
	for i, reply := range replies {
		switch holders[i] = reply.Holder; {
		case reply.Failed:
			r.failing, failed = r.failing|1<<i, failed+1
		case reply.Voted:
			r.failing, r.lasting = r.failing&^(1<<i), r.lasting&^(1<<i)
			if reply.Holder != "" && reply.Holder == r.seen[i] {
				r.lasting |= 1 << i
			}
			r.seen[i] = reply.Holder
		}
	}
	if slices.Max(holders) == "" {
		return
	}
	enough := len(replies)-failed >= quorum.Majority(len(replies))
	switch r.same++; {
	case holderChanged(r.holders, holders, FirstNode(r.key, len(holders))):
		r.passed, r.same = r.passed+1, 0
		r.Failures = min(r.Failures, max(eager, patient-r.passed))
		r.staged = enough && r.passed%8 != 0 // periodically contact all nodes to check the quorum
	case r.passed > 0 && enough:
		r.Failures = min(r.Failures, max(eager+1, patient-r.passed)+r.same/pollsPerStep)
		// Contact all nodes only occasionally, because that can split the
		// vote of a competitor that is still acquiring. It is needed
		// because the reported token may be a stale one that only this node
		// has.
		r.staged = r.same%8 != 0
	}
	r.holders = holders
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
