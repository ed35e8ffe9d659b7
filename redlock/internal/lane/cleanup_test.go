package lane

import (
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/redlock/node"
)

func TestUndoKeepsOnlyTimelyAcquireOfWaiter(t *testing.T) {
	waiter := &node.Waiter{ID: "c.1"}
	for name, test := range map[string]struct {
		waiter  *node.Waiter
		state   state
		backlog int
		want    requestState
	}{
		"waiter":     {waiter, working, maxBacklog, queued},
		"no waiter":  {nil, working, 0, unsent},
		"connecting": {waiter, connecting, 0, unsent},
		"behind":     {waiter, working, maxBacklog + 1, unsent},
	} {
		l := New(nil, Config{Clock: clock.System{}, CallerTimeout: time.Hour, RejectAfter: time.Hour})
		l.state, l.backlog["k"] = test.state, test.backlog
		req := &Request{Op: &node.Op{Kind: node.OpAcquire, Key: "k", Waiter: test.waiter}, TokenState: &TokenState{}}
		if err := l.Submit(req, l.Clock.Now()); err != nil {
			t.Fatal(err)
		}
		l.Undo(req.TokenState)
		if req.state != test.want || req.TokenState.releaseOnReply != (test.want == queued) {
			t.Errorf("%s: got state %d and unwanted %t, want state %d", name, req.state, req.TokenState.releaseOnReply, test.want)
		}
	}
}
