package turn

import (
	"hash/fnv"
	"math/bits"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/nodeset"
)

// AllNodes is the result of [Contenders.First] that means to contact all nodes at once.
const AllNodes = -1

// Contenders tracks the competing clients that a process has observed while it polls for a key. It
// chooses the backoff, and the node to query first. It is not safe for concurrent use.
//
// A waiter must poll often to notice a release, and most polls fail. All waiters therefore try the
// same node first, and contact the others only if it grants. Most attempts then cost one command,
// and that node breaks the tie between waiters that could otherwise split the vote.
type Contenders struct {
	BackoffStep int // argument for the Locker's Config.Backoff; a higher one pauses longer

	key        string        // the key as stored on the nodes; its hash selects the node to try first
	staged     bool          // the next attempt tries one node first
	attempts   int           // number of failed attempts
	untilCheck time.Duration // the pauses that remain before the next check of all nodes
	baseLimit  int           // after a change of holder, the limit on BackoffStep is this minus holderChanges
	eager      bool          // nobody else is polling, so BackoffStep rises slowly until the holder changes

	// The state of each node.
	failing     nodeset.Set // nodes that have failed, and have not voted since
	sameHolder  nodeset.Set // nodes whose latest two votes reported the same holder
	nodeHolders []string    // the holder in each node's latest vote, or ""

	// The history of the key. Attempts in which no node reported a holder do not count.
	attemptHolders   []string // the holder that each node reported to the latest attempt, or ""
	holderChanges    int      // number of attempts that have found a different holder
	pollsSinceChange int      // attempts since the holder last changed, or all of them if it never has
}

// A Reply is what an attempt has learned about one node. It is zero if the attempt did
// not query or await the node.
type Reply struct {
	Voted  bool   // the node granted or denied
	Failed bool   // the node could not vote, or did not in time
	Holder string // digest of the lock token that the node reported, or ""
}

// The limit on BackoffStep starts at baseStepLimit, and drops with each change of holder, so that
// long-time waiters poll most often. With the default backoff, a pause lasts about 2^BackoffStep ms.
const (
	baseStepLimit = 5
	minStepLimit  = 2
)

// A waiter that tries one node first contacts all nodes now and then, to learn of an outage, or
// that only the first node has the holder's lock token. Each check can split a competitor's vote.
const (
	changesPerCheck = 16                     // changes of holder between two such checks
	firstCheck      = 32 * time.Millisecond  // pauses until the first check while a holder stays
	checkInterval   = 128 * time.Millisecond // pauses between later ones
)

// pollsPerStep is how many attempts must see the same holder for the limit on BackoffStep to rise by
// one. With the default backoff, a waiter's pause then grows by less than Yield for each second
// that the key is held. So does the holder's yield afterward, so a waiter rarely misses it.
const pollsPerStep = 128

// After recent contention, the first BackoffStep rises with Turn.Rivals and with Turn.Yield. A process
// thus starts slowly if many others are waiting or the work is long, so that earlier waiters go first.
// Otherwise it starts quickly, so that the key does not stay idle.
const (
	rivalsPerStep     = 3 // rivals that raise the first step by one
	eagerPollsPerStep = 8 // without rivals, the step rises once in this many attempts
	maxStepLimit      = 7 // the highest baseLimit
)

// NewContenders returns the initial state for attempts on key.
func NewContenders(key string) Contenders {
	return Contenders{key: key, BackoffStep: -1, baseLimit: baseStepLimit, untilCheck: firstCheck}
}

// AssumeContended assumes that the key is as contended as before t. If staged is set, the next
// attempt tries a single node first.
func (r *Contenders) AssumeContended(t Turn, staged bool) {
	r.staged, r.eager = staged, t.Rivals == 0
	r.baseLimit = min(max(t.Rivals/rivalsPerStep, bits.Len64(uint64(t.Yield/(Yield/4)))), maxStepLimit)
	r.BackoffStep = r.baseLimit - 1
}

// Blocker returns a node that must grant before the next attempt queries the others, if there is one.
// Such a node keeps reporting the same holder, and the other prompt nodes are no majority. Without its
// grant, an attempt would fail and only take the nodes on which the holder must restore its key. There
// is no blocker while too few nodes can vote, so that an attempt reports the outage.
func (r *Contenders) Blocker(nodes int, canVote, isPrompt func(i int) bool) (node int, ok bool) {
	if r.sameHolder == 0 {
		return 0, false
	}
	var voters, prompt nodeset.Set
	for i := range nodes {
		if !r.failing.Has(i) && canVote(i) {
			voters = voters.With(i)
		}
		if isPrompt(i) { // a node that has failed may have recovered
			prompt = prompt.With(i)
		}
	}
	majority := quorum.Majority(nodes)
	if voters.Len() < majority {
		return 0, false
	}
	candidates := r.sameHolder & voters
	start := FirstNode(r.key, nodes)
	for i := range nodes {
		n := (start + i) % nodes
		promptOthers := prompt.Without(n).Len()
		if candidates.Has(n) && promptOthers < majority {
			return n, true
		}
	}
	return 0, false
}

// First returns the index of the node that the next attempt tries first, or AllNodes.
// It is the first from [FirstNode] on that can vote, so competitors agree on it as long
// as they see the same faults.
func (r *Contenders) First(nodes int, canVote func(i int) bool) int {
	start := FirstNode(r.key, nodes)
	first := AllNodes
	voters := 0
	for i := range nodes {
		n := (start + i) % nodes
		if r.failing.Has(n) || !canVote(n) {
			continue
		}
		if first == AllNodes {
			first = n
		}
		voters++
	}
	majority := quorum.Majority(nodes)
	checkDue := (r.attempts+1)%bareMajorityInterval == 0
	switch {
	case voters >= majority && r.staged:
		return first
	case voters == majority && r.pollsSinceChange < bareMajorityPolls && !checkDue:
		// A quorum takes every voter, so the first node's denial is final. An attempt on the others
		// could only defeat the competitor that has that node.
		return first
	}
	return AllNodes
}

// While only a bare majority can vote, an attempt still contacts all nodes now and then, to
// learn which have recovered or failed since.
const (
	bareMajorityInterval = 64 // attempts between two such checks
	bareMajorityPolls    = 4  // attempts that see the same holder before the usual rules apply
)

// FirstNode returns the index of the node to try first if all can vote. It depends only
// on the key and the number of nodes.
func FirstNode(key string, nodes int) int {
	h := fnv.New32a()
	h.Write([]byte(key))
	return int(h.Sum32() % uint32(nodes))
}

// Learn updates r after a failed attempt. replies has one element for each node. Learn sets
// BackoffStep, which determines the next pause, and decides whether the next attempt is staged, that
// is, tries one node first. [Contenders.First] can overrule that decision.
//
// By default, BackoffStep rises by one and the next attempt is not staged. That suits an outage.
// If a reply names a holder, BackoffStep is limited instead. The limit drops with each change of
// holder, and rises slowly for as long as a holder stays. The next attempt is then staged, unless
// this attempt's failures leave no majority, or a check of all nodes is due; see [Contenders.Pause].
func (r *Contenders) Learn(replies []Reply) {
	r.attempts++
	r.BackoffStep++
	r.staged = false

	holders, failed := r.recordReplies(replies)
	sawHolder := slices.ContainsFunc(holders, func(holder string) bool { return holder != "" })
	if !sawHolder {
		return
	}
	quorumPossible := len(replies)-failed >= quorum.Majority(len(replies))
	changed := holderChanged(r.attemptHolders, holders, FirstNode(r.key, len(holders)))
	r.attemptHolders = holders

	if changed {
		r.holderChanges++
		r.pollsSinceChange, r.untilCheck = 0, firstCheck
		r.BackoffStep = max(minStepLimit, min(r.BackoffStep, r.baseLimit-r.holderChanges))
		r.staged = quorumPossible && r.holderChanges%changesPerCheck != 0
		return
	}

	r.pollsSinceChange++
	if !quorumPossible {
		return
	}
	least := min(r.pollsSinceChange+1, minStepLimit+1) // a short hold can outlast one pause
	limit := max(least, baseStepLimit-r.holderChanges) + r.pollsSinceChange/pollsPerStep
	if r.eager && r.holderChanges == 0 {
		limit = min(limit, r.baseLimit+(r.pollsSinceChange-1)/eagerPollsPerStep)
	}
	r.BackoffStep, r.staged = min(r.BackoffStep, limit), true
}

// Pause records the pause that follows Learn, which can make a check of all nodes due.
func (r *Contenders) Pause(d time.Duration) {
	r.untilCheck -= max(d, time.Millisecond)
	if r.untilCheck <= 0 && r.pollsSinceChange > 0 {
		r.staged, r.untilCheck = false, checkInterval
	}
}

// recordReplies updates the state of each node that has voted or failed. It returns the
// holder in each reply, and the number of replies that are failures.
func (r *Contenders) recordReplies(replies []Reply) (holders []string, failed int) {
	if r.nodeHolders == nil {
		r.nodeHolders = make([]string, len(replies))
	}
	holders = make([]string, len(replies))
	for i, reply := range replies {
		holders[i] = reply.Holder
		switch {
		case reply.Failed:
			r.failing = r.failing.With(i)
			failed++
		case reply.Voted:
			r.failing = r.failing.Without(i)
			if reply.Holder != "" && reply.Holder == r.nodeHolders[i] {
				r.sameHolder = r.sameHolder.With(i)
			} else {
				r.sameHolder = r.sameHolder.Without(i)
			}
			r.nodeHolders[i] = reply.Holder
		}
	}
	return holders, failed
}

// holderChanged reports whether the holder differs between two attempts. It compares one node: the
// first, starting at index first, that reported a holder to both. It reports false if there is no such
// node, as when before is nil.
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
