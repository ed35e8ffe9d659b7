package redlock

import (
	"context"
	"errors"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/turn"
)

// firstTimeout is how long the node that is asked first may hold up the others: it is one
// node, and one that is hung is to cost little.
const firstTimeout = 50 * time.Millisecond

var errNotAsked = errors.New("not asked, since the node that was asked first did not grant")

// quorate reports whether enough nodes voted to grant a lock, as far as they were asked.
// If not, the lack of them is why the attempt failed, and one node alone would not show it.
func quorate(votes []Vote) bool {
	voting := 0
	for _, v := range votes {
		if v.Vote == quorum.Granted || v.Vote == quorum.Denied || v.Err == errNotAsked {
			voting++
		}
	}
	return voting >= quorum.Majority(len(votes))
}

// poll asks all nodes, unless one of them is first and does not grant.
func (l *Locker) poll(ctx context.Context, r *round, first int, limit time.Duration) (quorum.Outcome, []Vote) {
	refused := false
	if first == turn.Everyone {
		r.send(l.lanes)
	} else {
		refused = l.askFirst(ctx, r, first) == quorum.Denied
	}
	l.wait(ctx, r, limit)
	outcome, votes := r.finish(l.lanes)
	if refused {
		outcome = quorum.Refused
	}
	return outcome, votes
}

// askFirst asks one node, and the others if it grants or is slow. It returns the one's vote.
func (l *Locker) askFirst(ctx context.Context, r *round, first int) quorum.Vote {
	answered := make(chan struct{})
	r.each(func(int, Reply) { close(answered) })
	r.sendOne(l.lanes, first)
	timer := l.clock.NewTimer(min(l.nodeTimeout, firstTimeout))
	select {
	case <-answered:
	case <-timer.C():
	case <-ctx.Done():
	case <-l.closing:
	}
	timer.Stop()
	r.ahead = l.clock.Now().Lower(r.start)
	r.each(nil)
	vote := r.vote(first)
	for i := range l.lanes {
		switch {
		case i == first:
		case vote == quorum.Granted, vote == quorum.Pending:
			r.sendOne(l.lanes, i)
		default:
			r.Answer(i, &Reply{Vote: quorum.Unsent, Err: errNotAsked}, r.start)
		}
	}
	return vote
}
