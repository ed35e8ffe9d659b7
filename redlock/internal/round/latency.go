package round

import (
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/lane"
)

// This file predicts whether nodes will vote in time. A wrong prediction costs time,
// never safety.

// RecordUnanswered records that a round waited for d without replies from a majority. Until
// RecordAnswered, AreTooSlow reports true for callers that have about d or less left.
func (n *Nodes) RecordUnanswered(d time.Duration) {
	if int64(d) > n.unanswered.Load() {
		n.unanswered.Store(int64(d))
	}
}

// RecordAnswered records that a majority replies again, so AreTooSlow forgets unanswered rounds.
func (n *Nodes) RecordAnswered() { n.unanswered.Store(0) }

// AreTooSlow reports whether an attempt would probably time out. left is the caller's remaining time,
// at most timeout. It reports true if an earlier round went unanswered for about left, or if some
// node's latest reply took longer than timeout and the other nodes that can vote are no majority. It
// does not compare latencies with left: one slow reply is too little evidence to make the caller spend
// that time on a latency check.
func (n *Nodes) AreTooSlow(timeout, left time.Duration) bool {
	if waited := time.Duration(n.unanswered.Load()); waited > 0 && left <= waited+waited/8 {
		return true
	}
	if !slices.ContainsFunc(n.lanes, func(l *lane.Lane) bool { return l.Latency() > timeout }) {
		return false
	}
	timely, now := 0, n.clock.Now()
	for i, l := range n.lanes {
		if l.Latency() <= timeout && n.CannotVote(i, now) == nil {
			timely++
		}
	}
	return timely < quorum.Majority(n.Len())
}

// RoundTrip returns the time that a majority needs to reply, going by each node's latest latency.
func (n *Nodes) RoundTrip() time.Duration {
	latencies := make([]time.Duration, n.Len())
	for i, l := range n.lanes {
		latencies[i] = l.Latency()
	}
	slices.Sort(latencies)
	return latencies[quorum.Majority(n.Len())-1]
}

// CanGoFirst reports whether node i is fit to be the first node of a staged round: its vote would
// count, and it has not been silent for longer than such a round would wait (see firstTimeout).
func (n *Nodes) CanGoFirst(i int) bool {
	now := n.clock.Now()
	return n.CannotVote(i, now) == nil && n.lanes[i].Silence(now) <= n.firstTimeout(i)
}

// IsPrompt reports whether node i's vote would count, and it has not been silent for much longer than
// its own latency. Unlike with CanGoFirst, the node may be far slower than the others.
func (n *Nodes) IsPrompt(i int) bool {
	now := n.clock.Now()
	return n.CannotVote(i, now) == nil && n.lanes[i].Silence(now) <= allowanceFor(n.lanes[i].Latency())
}

// firstTimeout returns how long a staged round waits for node i if it is first. The time
// is short, so that one hung node adds little delay. It allows for more than two round
// trips, because an acquire may have to wait for the release of the previous attempt.
func (n *Nodes) firstTimeout(i int) time.Duration {
	usual := n.lanes[i].Latency()
	for _, l := range n.lanes { // a node that is much slower than another may have a fault
		usual = min(usual, 4*l.Latency())
	}
	return allowanceFor(usual)
}

// allowanceFor returns how long to wait for a node with the given latency before calling it slow.
func allowanceFor(latency time.Duration) time.Duration { return max(50*time.Millisecond, 3*latency) }
