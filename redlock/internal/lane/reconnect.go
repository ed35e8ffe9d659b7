package lane

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// Connections end while their nodes are well: a balancer or the server's timeout closes
// what is idle, a firewall forgets it and tells nobody. So the end of one is no answer to
// what it carried. That waits for the next connection, and is sent again there once
// nothing of the one before can be carried out any more. What is sent twice counts as
// once: tokens see to that.

// shouldResend reports whether a call is to be sent again on the next connection: it got no
// answer before err ended this one. Once is enough, as it may be the call itself that ends
// them. Lane.mu is held.
func (c *Call) shouldResend(reply *node.Reply, err error) bool {
	silent := reply.Vote == quorum.Unknown && errors.Is(err, reply.Err)
	return silent && !c.cleanup && !c.again && !c.over
}

// resend has a new connection take over what the one before left unanswered, ahead of all
// that was queued since. It returns the calls that are not sent again. l.mu is held.
func (l *Lane) resend(f fate, now clock.Instant) (given []*Call) {
	var again []*Call
	for _, c := range l.unanswered {
		if f == atLarge || c.over {
			l.finishCall(c, &node.Reply{Vote: quorum.Unknown, Err: l.reason}, true, l.sinceStart(now))
			given = append(given, c)
			continue
		}
		c.again = true
		again = append(again, c)
	}
	l.unanswered = nil
	for _, c := range l.queue {
		if c.state == queued && c.Op.Kind == node.OpRelease && c.Grant.mayOutliveRelease() {
			l.scheduleCleanup(c.Grant, l.sinceStart(now)) // once is not enough
		}
	}
	l.queue = append(again, l.queue...)
	return given
}

// MayRepeat reports whether g's acquire was sent twice and the node may still run
// the second copy. It could then set the key again after another client deleted it.
func (l *Lane) MayRepeat(g *Grant) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return g.acquire.again && g.acquire.Op.Kind == node.OpAcquire && g.maySetLater()
}

// idler is a Conn that notices its end also while nothing is asked of it.
type idler interface {
	// Idle returns why the connection has ended once it has, or nil when ctx is done.
	// Nothing else is called meanwhile, but Close.
	Idle(ctx context.Context) error
}

// settled is how long nothing has been asked of a connection when it becomes worth while
// to watch for its end.
const idleWatchDelay = 20 * time.Millisecond

// waitForWork waits until there may be something to send, and reports true then, or until limit
// has passed. The error is why the connection has ended. l.sendLock is held.
func (l *Lane) waitForWork(ctx context.Context, conn node.Conn, timer clock.Timer, limit time.Duration) (woken bool, _ error) {
	idle, watches := conn.(idler)
	watches = watches && limit > idleWatchDelay && l.isQuiet()
	if watches {
		timer.Reset(idleWatchDelay)
	} else {
		timer.Reset(limit)
	}
	select {
	case <-l.wake:
		return true, nil
	case <-ctx.Done():
		return false, context.Cause(ctx)
	case <-timer.C():
	}
	if !watches {
		return false, nil
	}
	timer.Reset(limit - idleWatchDelay)
	return l.waitWhileIdle(ctx, idle, timer)
}

// waitWhileIdle is the rest of a rest, in which the end of the connection is noticed.
func (l *Lane) waitWhileIdle(ctx context.Context, conn idler, timer clock.Timer) (woken bool, _ error) {
	idling, stop := context.WithCancel(ctx)
	ended := make(chan error, 1)
	go func() {
		defer close(ended)
		ended <- conn.Idle(idling)
	}()
	defer func() {
		stop()
		for range ended { // nothing else is called before it has returned
		}
	}()
	select {
	case <-l.wake:
		return true, nil
	case err := <-ended:
		return false, fmt.Errorf("connection ended: %w", err)
	case <-ctx.Done():
		return false, context.Cause(ctx)
	case <-timer.C():
		return false, nil
	}
}

// soonest is when another connection is tried at the earliest, if there are callers who wait
// for longer than twice that: on a busy machine answers take so long now and then.
const minProbeDelay = 25 * time.Millisecond

// errOverdue is why a connection is given up for another.
var errOverdue = errors.New("no answer, while another connection works")

// watchForStall has another connection tried when an answer is overdue. If that one works before
// the answer has come, it takes the place of conn: end is told why.
func (l *Lane) watchForStall(ctx context.Context, conn node.Conn, end context.CancelCauseFunc) {
	timer := l.Clock.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-timer.C():
		case <-l.begun:
		case <-ctx.Done():
			return
		}
		oldest, left := l.untilOverdue(2 * conn.Peer().RoundTrip)
		if left > 0 {
			timer.Reset(left)
		}
		if oldest.IsZero() || left > 0 {
			continue
		}
		next, err := l.Node.Connect(ctx, l.Limit)
		switch {
		case err != nil:
			timer.Reset(LaterPause)
		case l.hasFlightSentBy(oldest):
			l.successor = next
			end(errOverdue)
			conn.Close()
			return
		default:
			next.Close()
			timer.Reset(BarredPause)
		}
	}
}

// untilOverdue is when the oldest flight under way was sent, and when to look again if its
// answer is not overdue yet. It is after half the time that some callers wait, or after usual
// if that is longer, and later where the connection has answered nothing so far, as the
// node may just be slow. If there is no flight, the watch is woken by the next.
func (l *Lane) untilOverdue(usual time.Duration) (oldest clock.Instant, left time.Duration) {
	now := l.Clock.Now()
	l.mu.Lock()
	defer l.mu.Unlock()
	oldest = l.oldest
	l.unwatched = oldest.IsZero()
	if l.unwatched {
		return oldest, 0
	}
	hasty := l.Late / 2
	if !l.cannotKill {
		hasty = min(hasty, max(l.minTimeout/2, minProbeDelay))
	}
	usual = max(usual, hasty)
	limit := usual
	if !l.served {
		limit = max(limit, BarredPause)
	}
	return oldest, min(limit-now.Lower(oldest), usual)
}

// hasFlightSentBy reports whether a flight that was sent then, or before, is under way.
func (l *Lane) hasFlightSentBy(sentAt clock.Instant) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.inFlight() && sentAt.Lower(l.oldest) >= 0
}

// replaceLink puts a new connection in the place of the one before, which has met its fate. All
// releases of the lane's own are due. l.mu is held.
func (l *Lane) replaceLink(left fate, restarted bool, now clock.Instant) {
	l.link.fate, l.link.since = left, l.sinceStart(now)
	reached := l.link.server
	if restarted && left == killed {
		reached.ended = true // and with it all that could not be killed
		reached = &server{}
	}
	l.link = &link{server: reached}
	for _, g := range l.cleanup {
		g.again = 0
	}
}
