package split

import (
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// parseVotes reads one word per node: + for a grant, ? for an unknown vote, . for a
// pending one, x for an unreachable node, - for a denial without a holder, and any other
// word for a denial that names that holder.
func parseVotes(text string) (votes Observations) {
	marks := map[string]quorum.Vote{"+": quorum.Granted, "?": quorum.Unknown, ".": quorum.Pending, "x": quorum.Unsent, "-": quorum.Denied}
	for _, word := range strings.Fields(text) {
		if vote, ok := marks[word]; ok {
			votes = append(votes, Observation{Vote: vote})
		} else {
			votes = append(votes, Observation{quorum.Denied, word})
		}
	}
	return votes
}

func TestPossible(t *testing.T) {
	for text, want := range map[string]bool{
		"+ a b":     true,
		"+ a .":     true,
		"+ a x":     true,
		"a a b + .": true,
		"+ + a":     false, // won
		"+ a a":     false, // held
		"+ - -":     false, // held by an unnamed holder
		"+ ? .":     false, // no competitor
		"a x x":     false, // an outage
	} {
		votes := parseVotes(text)
		b := quorum.NewBallot(len(votes))
		for i, v := range votes {
			if v.Vote != quorum.Pending {
				b.Cast(i, v.Vote)
			}
		}
		if got := Possible(&b, func(i int) node.Token { return node.Token(votes[i].Holder) }); got != want {
			t.Errorf("Possible(%s) = %t, want %t", text, got, want)
		}
	}
}

func TestWaitLimit(t *testing.T) {
	const ms, timeout = time.Millisecond, 320 * time.Millisecond
	for _, test := range []struct {
		name, previous         string
		elapsed, latency, want time.Duration
	}{
		{"near nodes", "", ms, ms, timeout / 16},
		{"slow attempt", "", 30 * ms, ms, 60 * ms},
		{"distant node", "", ms, 50 * ms, 100 * ms},
		{"hung node", "", ms, timeout, timeout / 16},
		{"no time for a retry", "", 80 * ms, ms, timeout},
		{"new holder", "+ b ?", ms, ms, timeout / 16},
		{"same holder", "+ a ?", ms, ms, timeout},
	} {
		w := Wait{
			Votes: parseVotes("+ a ?"), Previous: parseVotes(test.previous), Latencies: []time.Duration{test.latency},
			Elapsed: test.elapsed, Timeout: timeout, NodeTimeout: timeout,
		}
		if got := w.Limit(); got != test.want {
			t.Errorf("%s: Limit() = %v, want %v", test.name, got, test.want)
		}
	}
}
