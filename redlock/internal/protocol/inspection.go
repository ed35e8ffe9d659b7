package protocol

import (
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/internal/stored"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// A Holding describes the state of a key on a quorum of nodes.
type Holding struct {
	Held    bool          // the lock is held: a quorum stores the same lock token
	Token   node.Token    // the lock token on a quorum; may be empty if another program set the key
	Left    time.Duration // time until fewer than a quorum store the lock token
	NoLock  error         // if a quorum has data that is not a lock in the key, the reason, such as ErrEndless
	Certain bool          // the nodes whose votes are unknown could not change whether the lock is held
}

// Inspected summarizes the replies to an inspection. It expects one reply per
// node, with the vote and error returned by [Count].
func Inspected(replies []*node.Reply) Holding {
	majority := quorum.Majority(len(replies))
	left := make(map[node.Token][]time.Duration)
	unknown, notLocks := 0, 0
	var noLock error
	for _, r := range replies {
		switch r.Vote {
		case quorum.Granted:
			left[r.Holder] = append(left[r.Holder], r.Remaining)
		case quorum.Denied:
		default:
			unknown++
			continue
		}
		if r.Err != nil {
			notLocks, noLock = notLocks+1, r.Err
		}
	}
	if notLocks >= majority {
		return Holding{NoLock: noLock, Certain: true}
	}
	most := 0
	for token, left := range left {
		most = max(most, len(left))
		if len(left) >= majority {
			return Holding{Held: true, Token: token, Left: stored.QuorumTTL(left, majority), Certain: true}
		}
	}
	return Holding{Certain: most+unknown < majority}
}

// Listed returns the readers and fair queue waiters of a key that a quorum of the replies to an
// inspection lists. A reader's Remaining is the time until fewer than a quorum list it.
func Listed(replies []*node.Reply) (l node.Listing) {
	majority := quorum.Majority(len(replies))
	left := make(map[node.Token][]time.Duration)
	positions := make(map[string][]int)
	for _, r := range replies {
		if r.Listing == nil {
			continue
		}
		for _, reader := range r.Listing.Readers {
			left[reader.Token] = append(left[reader.Token], reader.Remaining)
			if len(left[reader.Token]) == majority {
				l.Readers = append(l.Readers, reader)
			}
		}
		for i, w := range r.Listing.Waiters {
			positions[w.ID] = append(positions[w.ID], i)
			if len(positions[w.ID]) == majority {
				l.Waiters = append(l.Waiters, w)
			}
		}
	}
	for i, reader := range l.Readers {
		l.Readers[i].Remaining = stored.QuorumTTL(left[reader.Token], majority)
	}
	slices.SortStableFunc(l.Waiters, func(a, b node.ListedWaiter) int { return slices.Max(positions[a.ID]) - slices.Max(positions[b.ID]) })
	return l
}
