package protocol

import (
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// Split reports whether the votes of an acquire that has not won may be divided
// among competing attempts: a majority has voted or may still vote, some nodes
// denied, and no single token is on a majority. The key may then be free.
//
// holder returns the token reported by node i, which denied. Denials without a
// token count as one holder.
func Split(b *quorum.Ballot, holder func(i int) node.Token) bool {
	t := b.Tally()
	majority := quorum.Majority(t.Voters())
	if b.Outcome() == quorum.Won || t.Denied == 0 || t.Granted+t.Denied+t.Pending < majority {
		return false
	}
	held := make(map[node.Token]int)
	for i := range t.Voters() {
		if b.Vote(i) == quorum.Denied {
			if held[holder(i)]++; held[holder(i)] == majority {
				return false
			}
		}
	}
	return true
}
