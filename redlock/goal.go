package redlock

import (
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/protocol"
	"github.com/quorumlock/quorumlock/redlock/internal/split"
)

// A goal is the condition that ends the wait for a round. It does not affect
// how votes are counted.
type goal uint8

const (
	decided       goal = iota // the ballot has an outcome
	allVoted                  // every node has voted
	majorityVoted             // decided, or a majority has granted or denied
	splitResolved             // every node has voted, or the vote is not split
)

func (r *round) setGoal(g goal) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.until = g
}

// reachedGoal reports whether the round has reached its goal. r.mu must be held.
func (r *round) reachedGoal() bool {
	switch r.until {
	case allVoted:
		return r.ballot.Tally().Pending == 0
	case splitResolved:
		return r.ballot.Tally().Pending == 0 || !r.isSplitLocked()
	case majorityVoted:
		if t := r.ballot.Tally(); t.Granted+t.Denied >= quorum.Majority(len(r.votes)) {
			return true
		}
	}
	return protocol.Over(&r.ballot, r.deferred)
}

// isSplit reports whether the votes so far may be divided among competing
// attempts, none of which has a majority. See split.Possible.
func (r *round) isSplit() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.isSplitLocked()
}

func (r *round) isSplitLocked() bool {
	return split.Possible(&r.ballot, func(i int) Token { return r.votes[i].reply.Holder })
}
