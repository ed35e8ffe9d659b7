package redlock

import (
	"context"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/round"
)

// readyInterval is the longest time between two looks of Ready at the nodes.
const readyInterval = 10 * time.Millisecond

// Ready returns nil as soon as a majority of the nodes is connected and may vote. If ctx
// is done first, the error wraps [ErrNoQuorum] and ctx's error, and gives each node's reason.
// After Close, it wraps ErrClosed.
//
// Ready sends nothing, so it notices a hung server only while other calls wait for it, and
// never one that rejects writes, as for lack of memory. It ignores [Locker.WithMaxWait]. Do
// not use it as a readiness probe: a quarantine would take all instances out at once.
func (l *Locker) Ready(ctx context.Context) error {
	begun := l.clock.Now()
	for pause := time.Millisecond; ; pause = min(2*pause, readyInterval) {
		now := l.clock.Now()
		votes, outage := l.standing(now)
		err := &AttemptError{Op: "ready", Elapsed: now.Lower(begun)}
		switch {
		case l.isClosing():
			err.causes = []error{ErrClosed}
		case !outage:
			return nil
		case ctx.Err() != nil:
			err.causes, err.Votes = []error{contextError(ctx), ErrNoQuorum}, votes
			for i, v := range votes {
				if v.Err == round.ErrNotAwaited {
					votes[i] = Vote{Node: v.Node, Vote: quorum.Granted}
				}
			}
		default:
			l.sleep(ctx, pause) // the next iteration reports an interruption
			continue
		}
		return err
	}
}

// minHang is the shortest silence that standing takes for a hang rather than a busy moment.
const minHang = 500 * time.Millisecond

// standing returns a vote for each node that says why it cannot vote now, if it cannot, and
// reports whether too few can. A node that has owed a reply for long cannot.
func (l *Locker) standing(now clock.Instant) (votes []Vote, outage bool) {
	return l.standingAfter(max(l.waitTimeout, minHang), now)
}

// standingAfter is like standing, but a node cannot vote once it has owed a reply for hang.
func (l *Locker) standingAfter(hang time.Duration, now clock.Instant) (votes []Vote, outage bool) {
	votes, voters := make([]Vote, l.nodes.Len()), 0
	for i := range votes {
		v := Vote{Node: l.nodes.Node(i).String(), Vote: quorum.Unsent}
		if v.Err = l.nodes.Disconnection(i, now); v.Err == nil {
			v.Err = l.nodes.CannotVote(i, now)
		}
		switch {
		case v.Err != nil:
			if why, ok := v.Err.(*QuarantineError); ok {
				v.Quarantined = why.For
			}
		case l.nodes.Silence(i, now) >= hang:
			v.Vote, v.Err = quorum.Unknown, round.ErrSilent
		default:
			v.Err = round.ErrNotAwaited
			voters++
		}
		votes[i] = v
	}
	return votes, voters < quorum.Majority(len(votes))
}

// obstacles returns the votes for a call that was interrupted before any attempt of its own,
// or nil if no node was in its way.
func (l *Locker) obstacles(now clock.Instant) []Vote {
	votes, _ := l.standing(now)
	for i := range votes {
		if votes[i].Err == round.ErrNotAwaited && l.nodes.Silence(i, now) > 0 {
			votes[i].Vote, votes[i].Err = quorum.Unknown, round.ErrSilent
		}
	}
	if !slices.ContainsFunc(votes, func(v Vote) bool { return v.Err != round.ErrNotAwaited }) {
		return nil
	}
	return votes
}
