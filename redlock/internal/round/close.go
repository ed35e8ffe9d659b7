package round

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/lane"
)

// Close makes the lanes stop once they have sent their releases. It does not wait.
func (n *Nodes) Close() {
	for _, l := range n.lanes {
		l.Close()
	}
}

// checksPerTimeout is how often AbandonStragglers examines the lanes in each timeout.
const checksPerTimeout = 8

// AbandonStragglers stops each lane that has had timeout to finish, or whose node has been
// silent for that long, as soon as it has no key to release that may block another client. It
// returns when ctx is done. Call it after [Nodes.Close], when no round is being waited for.
func (n *Nodes) AbandonStragglers(ctx context.Context, timeout time.Duration) {
	for start := n.clock.Now(); ; {
		now := n.clock.Now()
		left := timeout - now.Upper(start)
		for _, l := range n.lanes {
			if (left <= 0 || l.Silence(now) >= timeout) && !slices.ContainsFunc(l.Unreleased(), n.mayBlock) {
				l.Abandon()
			}
		}
		pause := max(timeout/checksPerTimeout, time.Millisecond)
		if left > 0 {
			pause = min(pause, left)
		}
		if clock.Sleep(ctx, n.clock, pause) != nil {
			return
		}
	}
}

// mayBlock reports whether the token of g, a grant that is being released, may keep another
// client from getting a majority. Such a token is not set again, so false is final. No lane's
// mutex may be held.
func (n *Nodes) mayBlock(g *lane.Grant) bool {
	absent := 0
	for i, l := range n.lanes {
		if l.IsAbsent(&(*g.Siblings)[i]) {
			absent++
		}
	}
	return absent < quorum.Majority(n.Len())
}

// Leftovers returns an error for each node that may still have keys that block other
// clients. Call it after all calls of [Nodes.RunLane] have returned.
func (n *Nodes) Leftovers() (errs []error) {
	for _, l := range n.lanes {
		keys, ttl := 0, time.Duration(0)
		for g, lifetime := range l.Leftovers() {
			if n.mayBlock(g) {
				keys, ttl = keys+1, max(ttl, lifetime)
			}
		}
		if keys > 0 {
			errs = append(errs, fmt.Errorf("%s: %d keys may be left, for at most %v after the node is reachable again", l.Node, keys, ttl))
		}
	}
	return errs
}
