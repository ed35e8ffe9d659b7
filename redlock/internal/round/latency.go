package round

import (
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/lane"
)

// This file predicts whether nodes will vote in time. A wrong prediction costs time,
// never safety.

// SetTimedOut records whether the caller's round timed out before a majority had replied.
func (n *Nodes) SetTimedOut(timedOut bool) { n.timedOut.Store(timedOut) }

// AreTooSlow reports whether a round is likely to get too few votes within limit, because
// the latest one timed out or because the nodes' latest replies took longer.
func (n *Nodes) AreTooSlow(limit time.Duration) bool {
	if n.timedOut.Load() {
		return true
	}
	if !slices.ContainsFunc(n.lanes, func(l *lane.Lane) bool { return l.Latency() > limit }) {
		return false
	}
	timely, now := 0, n.clock.Now()
	for i, l := range n.lanes {
		if l.Latency() <= limit && n.canVote(i, now) {
			timely++
		}
	}
	return timely < quorum.Majority(n.Len())
}

// CanGoFirst reports whether node i is fit to be the first node of a staged round: its vote
// would count, and it has no request that such a round would have stopped waiting for.
func (n *Nodes) CanGoFirst(i int) bool {
	now := n.clock.Now()
	return n.canVote(i, now) && n.lanes[i].Silence(now) <= n.firstTimeout(i)
}

func (n *Nodes) canVote(i int, now clock.Instant) bool {
	return n.Standing(i, now) == nil && n.voters.Quarantined(i, now, now) == nil
}

// firstTimeout returns how long a staged round waits for node i if it is first. The time
// is short, so that one hung node adds little delay. It allows for more than two round
// trips, because an acquire may have to wait for the release of the previous attempt.
func (n *Nodes) firstTimeout(i int) time.Duration {
	usual := n.lanes[i].Latency()
	for _, l := range n.lanes { // a node that is much slower than another may have a fault
		usual = min(usual, 4*l.Latency())
	}
	return max(50*time.Millisecond, 3*usual)
}
