package round

import (
	"context"
	"fmt"
	"maps"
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

// AbandonStragglers keeps slow nodes from delaying shutdown. It stops a lane once timeout has passed or
// its node has been silent for that long, unless the lane has yet to release a key that may block
// another client. It returns when ctx is done. Call it after [Nodes.Close], when no round is being
// waited for.
func (n *Nodes) AbandonStragglers(ctx context.Context, timeout time.Duration) {
	for start := n.clock.Now(); ; {
		now := n.clock.Now()
		left := timeout - now.Upper(start)
		var blocking []map[lane.Lock]time.Duration
		for i, l := range n.lanes {
			if left > 0 && l.Silence(now) < timeout {
				continue
			}
			if blocking == nil {
				blocking = n.blockingLocks()
			}
			if len(blocking[i]) == 0 {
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

// blockingLocks returns each lane's [lane.Lane.Unreleased] locks, except those that a majority lacks,
// which block nobody. No release is added after Close, so it can read one lane at a time.
func (n *Nodes) blockingLocks() []map[lane.Lock]time.Duration {
	locks, copies := make([]map[lane.Lock]time.Duration, n.Len()), make(map[lane.Lock]int)
	for i, l := range n.lanes {
		locks[i] = l.Unreleased()
		for lock := range locks[i] {
			copies[lock]++
		}
	}
	for i := range locks {
		maps.DeleteFunc(locks[i], func(lock lane.Lock, _ time.Duration) bool {
			return n.Len()-copies[lock] >= quorum.Majority(n.Len())
		})
	}
	return locks
}

// Leftovers returns an error for each node that may still have keys that block other
// clients. Call it after all calls of [Nodes.RunLane] have returned.
func (n *Nodes) Leftovers() (errs []error) {
	for i, locks := range n.blockingLocks() {
		if len(locks) > 0 {
			ttl := slices.Max(slices.Collect(maps.Values(locks)))
			errs = append(errs, fmt.Errorf("%s: %d keys may be left, for at most %v after the node is reachable again", n.Node(i), len(locks), ttl))
		}
	}
	return errs
}
