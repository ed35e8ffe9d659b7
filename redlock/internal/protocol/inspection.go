package protocol

import (
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// A Holding describes the state of a key on a quorum of nodes.
type Holding struct {
	Held    bool          // a quorum stores the same token
	Token   node.Token    // that token; may be empty if another program set the key
	Left    time.Duration // time until fewer than a quorum store the token
	NoLock  error         // non-nil if the key is not a lock on a quorum of nodes
	Certain bool          // the missing replies could not change the result
}

// Inspected summarizes the replies to an inspection. It expects one reply per
// node, with the vote and error returned by [Count].
func Inspected(replies []*node.Reply) Holding {
	majority := quorum.Majority(len(replies))
	left := make(map[node.Token][]time.Duration)
	silent, odd := 0, 0
	var noLock error
	for _, r := range replies {
		switch r.Vote {
		case quorum.Granted:
			left[r.Holder] = append(left[r.Holder], r.Remaining)
		case quorum.Denied:
		default:
			silent++
			continue
		}
		if r.Err != nil {
			odd, noLock = odd+1, r.Err
		}
	}
	if odd >= majority {
		return Holding{NoLock: noLock, Certain: true}
	}
	most := 0
	for token, left := range left {
		most = max(most, len(left))
		if len(left) >= majority {
			slices.Sort(left)
			return Holding{Held: true, Token: token, Left: left[len(left)-majority], Certain: true} // the expiry that breaks the quorum
		}
	}
	return Holding{Certain: most+silent < majority}
}
