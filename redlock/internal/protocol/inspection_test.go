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
