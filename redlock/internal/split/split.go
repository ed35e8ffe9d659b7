// Package split decides how callers resolve a split vote.
//
// When several processes try a free key at once, each may get a minority of the
// nodes. All of them undo their attempts, so the key would have no winner unless
// they retried. A caller that does not wait for a held key therefore
//
//  1. tells a split vote from a held key, with [Possible],
//  2. waits for the missing votes for as long as [Wait.Limit] allows, and
//  3. pauses for [Retry.Delay] and tries again, until its node timeout has passed.
//
// A caller that must not miss a free key even then continues as [Judge] says. A holder is the lock
// token that a node reports in a denial, and an [Observation] is a node's vote with its holder.
//
// The package has no I/O, goroutines or mutexes. It affects only when a caller tries and which error it
// gets, never safety. Read split.go first.
package split

import (
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// Possible reports whether the votes of an acquire that has not won may be divided
// among competing attempts: a majority has voted or may still vote, some nodes
// denied, and no single token is on a majority. The key may then be free.
//
// holder returns the token reported by node i, which denied. Denials without a
// token count as one holder.
func Possible(b *quorum.Ballot, holder func(i int) node.Token) bool {
	t := b.Tally()
	if b.Outcome() == quorum.Won || t.Denied == 0 || t.Granted+t.Denied+t.Pending < quorum.Majority(t.Voters()) {
		return false
	}
	return !hasMajority(t.Voters(), func(i int) (string, bool) {
		if b.Vote(i) != quorum.Denied {
			return "", false
		}
		return string(holder(i)), true
	})
}

// hasMajority reports whether a majority of the nodes has the same holder. It skips
// nodes for which holder returns false.
func hasMajority(nodes int, holder func(i int) (string, bool)) bool {
	held := make(map[string]int)
	for i := range nodes {
		h, ok := holder(i)
		if !ok {
			continue
		}
		held[h]++
		if held[h] == quorum.Majority(nodes) {
			return true
		}
	}
	return false
}

// An Observation is one node's result in a failed attempt.
type Observation struct {
	Vote   quorum.Vote // how the node voted
	Holder string      // digest of the token that the node found in the key, or ""
}

// Observations holds each node's result in a failed attempt. It is nil if there was no attempt.
type Observations []Observation

// HasNewHolder reports whether votes name a holder that previous does not. Competitors
// use a new token for each attempt, so a holder that appears twice is not retrying.
func (votes Observations) HasNewHolder(previous Observations) bool {
	return slices.ContainsFunc(votes, func(v Observation) bool { return v.Holder != "" && !previous.hasHolder(v.Holder) })
}

func (votes Observations) hasHolder(holder string) bool {
	return slices.ContainsFunc(votes, func(v Observation) bool { return v.Holder == holder })
}

// A Wait holds what [Wait.Limit] needs to decide how long a split attempt awaits its missing votes.
type Wait struct {
	Votes, Previous Observations    // Votes are this attempt's; Previous are the call's previous attempt's, or nil
	Latencies       []time.Duration // the usual latency of each node that has not voted
	Elapsed         time.Duration   // time since the attempt started
	Timeout         time.Duration   // time allowed for the attempt
	NodeTimeout     time.Duration   // time allowed for the whole call; the wait is at least 1/16 of it, up to Timeout
}

// Limit returns how long the attempt should wait for the missing votes, counted from
// its start.
//
// The nodes that have not voted may be hung, so the wait is brief and leaves time for
// a retry. But if this is a retry and it found no new holder, only the missing votes
// can resolve the split, so the limit is Timeout.
func (w Wait) Limit() time.Duration {
	brief := max(2*w.Elapsed, w.NodeTimeout/16)
	for _, usual := range w.Latencies {
		if usual < w.Timeout {
			brief = max(brief, 2*usual) // a distant node is not hung
		}
	}
	if brief < w.Timeout/2 && (w.Previous == nil || w.Votes.HasNewHolder(w.Previous)) {
		return brief
	}
	return w.Timeout
}
