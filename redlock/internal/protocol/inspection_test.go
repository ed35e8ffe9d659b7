package protocol

import (
	"errors"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/node"
)

func TestInspectedSummarizesReplies(t *testing.T) {
	wrongType := errors.New("WRONGTYPE")
	has := func(token node.Token, left time.Duration) *node.Reply {
		r := &node.Reply{Vote: quorum.Granted, Holder: token, Remaining: left}
		_, r.Err = Count(&node.Op{Kind: node.OpInspect}, r, nil)
		return r
	}
	nothing, silent := &node.Reply{Vote: quorum.Denied}, &node.Reply{Vote: quorum.Unknown, Err: errors.New("no answer")}
	list := &node.Reply{Vote: quorum.Denied, Err: wrongType}
	for name, test := range map[string]struct {
		replies []*node.Reply
		want    Holding
	}{
		"free":                        {[]*node.Reply{nothing, nothing, nothing}, Holding{Certain: true}},
		"held":                        {[]*node.Reply{has("a", 3), has("a", 5), has("a", 4)}, Holding{Held: true, Token: "a", Left: 4, Certain: true}},
		"held, one reply missing":     {[]*node.Reply{has("a", 3), silent, has("a", 4)}, Holding{Held: true, Token: "a", Left: 3, Certain: true}},
		"empty value":                 {[]*node.Reply{has("", 3), has("", 5), nothing}, Holding{Held: true, Left: 3, Certain: true}},
		"a minority":                  {[]*node.Reply{has("a", 3), nothing, nothing}, Holding{Certain: true}},
		"minority, one reply missing": {[]*node.Reply{has("a", 3), silent, nothing}, Holding{}},
		"split vote":                  {[]*node.Reply{has("a", 3), has("b", 3), nothing}, Holding{Certain: true}},
		"no TTL":                      {[]*node.Reply{has("a", 0), has("a", 0), nothing}, Holding{NoLock: ErrEndless, Certain: true}},
		"no TTL on one node":          {[]*node.Reply{has("a", 0), has("a", 3), has("a", 4)}, Holding{Held: true, Token: "a", Left: 3, Certain: true}},
		"a list":                      {[]*node.Reply{list, list, silent}, Holding{NoLock: wrongType, Certain: true}},
		"two replies missing":         {[]*node.Reply{silent, silent, nothing}, Holding{}},
	} {
		if got := Inspected(test.replies); got != test.want {
			t.Errorf("%s: %+v, want %+v", name, got, test.want)
		}
	}
}

func TestListedReportsWhatQuorumLists(t *testing.T) {
	// Each letter is both a waiter and a reader with the given time left.
	list := func(letters string, left time.Duration) *node.Reply {
		l := &node.Listing{}
		for _, c := range letters {
			l.Readers = append(l.Readers, node.ListedReader{Token: node.Token(c), Remaining: left})
			l.Waiters = append(l.Waiters, node.ListedWaiter{ID: string(c)})
		}
		return &node.Reply{Listing: l}
	}
	for name, test := range map[string]struct {
		replies []*node.Reply
		want    string
		left    time.Duration
	}{
		"empty":         {[]*node.Reply{{}, {}, {}}, "", 0},
		"same":          {[]*node.Reply{list("ab", 3), list("ab", 5), list("ab", 4)}, "ab", 4},
		"bare majority": {[]*node.Reply{list("ab", 3), {}, list("ab", 4)}, "ab", 3},
		"minorities":    {[]*node.Reply{list("a", 3), list("b", 3), {}}, "", 0},
		"lost entries":  {[]*node.Reply{list("bc", 3), list("ac", 3), list("abc", 3)}, "abc", 3},
	} {
		l, waiters := Listed(test.replies), ""
		for _, w := range l.Waiters {
			waiters += w.ID
		}
		if waiters != test.want || len(l.Readers) != len(test.want) || len(l.Readers) > 0 && l.Readers[0].Remaining != test.left {
			t.Errorf("%s: got %+v, want %q with %v left", name, l, test.want, test.left)
		}
	}
}
