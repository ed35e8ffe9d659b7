package redlock

import (
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/round"
)

// enoughVoted reports whether a majority of nodes voted or was deliberately
// skipped. If not, the attempt failed because of an outage, which querying a
// single node would not reveal.
func enoughVoted(votes []Vote) bool {
	voting := 0
	for _, v := range votes {
		if v.Vote == quorum.Granted || v.Vote == quorum.Denied || v.Err == round.ErrNotAsked {
			voting++
		}
	}
	return voting >= quorum.Majority(len(votes))
}
