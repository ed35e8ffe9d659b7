package lane

import (
	"fmt"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// A lane releases by itself what an attempt that failed has left on its node, and keys whose
// release could not be sent or got no answer. That goes out before anything else. It may
// come late, when the key has a new holder: only the token it names is deleted.

// sinceStart is now on the lane's own clock, which must not run ahead: a key is given up when it
// has surely gone.
func (l *Lane) sinceStart(now clock.Instant) time.Duration { return now.Lower(l.born) }

// scheduleCleanup has g released, unless the node has certainly nothing of it. l.mu is held.
func (l *Lane) scheduleCleanup(g *Grant, at time.Duration) {
	if g.state != there {
		return
	}
	if g.acquire.state == sent {
		g.acquire.over = true
	}
	g.since = at
	if !g.due {
		g.due, g.tries, g.again = true, 0, 0
		l.cleanup = append(l.cleanup, g)
	}
}

// handleCleanupReply takes the answer to a release of the lane's own: that is all when the node has
// said whether the key was there, and it is sent again otherwise. l.mu is held.
func (l *Lane) handleCleanupReply(g *Grant, vote quorum.Vote, at time.Duration) {
	if g.due || vote != quorum.Unknown && !g.mayOutliveRelease() {
		return
	}
	g.due, g.again = true, at+min(50*time.Millisecond<<g.tries, time.Second)
	g.tries = min(g.tries+1, 5)
	l.cleanup = append(l.cleanup, g)
}

// fillCleanup moves the releases that are due, as far as they fit, into a flight. l.mu
// is held.
func (l *Lane) fillCleanup(flight []*Call, at time.Duration) []*Call {
	l.dropExpired(at)
	l.cleanup = slices.DeleteFunc(l.cleanup, func(g *Grant) bool {
		op := &node.Op{Kind: node.OpRelease, Key: g.acquire.Op.Key, Token: g.acquire.Op.Token}
		if g.again > at || len(flight) == MaxFlight || !l.builder.fits(op) {
			return false
		}
		g.due = false
		flight = append(flight, &Call{Op: op, Grant: g, state: sent, cleanup: true})
		return true
	})
	return flight
}

// dropExpired drops the keys that have expired by now. A lane that is closing does not wait longer
// than that for a node that is away, even if an acquire may still lie unread there: it
// says so instead. l.mu is held.
func (l *Lane) dropExpired(at time.Duration) {
	l.cleanup = slices.DeleteFunc(l.cleanup, func(g *Grant) bool {
		unread := g.isUnread()
		if unread && !l.closing || at <= g.latestExpiry(l.Drift) {
			return false
		}
		if unread {
			l.forgotten++
			l.forgottenTTL = max(l.forgottenTTL, g.maxLifetime())
		}
		g.due = false
		return true
	})
}

// nextWake is how long the lane may rest: until a release is due, or a PING. What is due
// and not sent waits for a flight to be answered.
func (l *Lane) nextWake() time.Duration {
	at := l.sinceStart(l.Clock.Now())
	l.mu.Lock()
	defer l.mu.Unlock()
	l.dropExpired(at)
	wake := IdlePing
	for _, g := range l.cleanup {
		if wait := g.again - at; wait > 0 || !l.inFlight() {
			wake = min(wake, max(0, wait))
		}
	}
	return wake
}

// Leftover says what may be left on the node once Run has ended.
func (l *Lane) Leftover() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	ttl := l.forgottenTTL
	for _, g := range l.cleanup {
		ttl = max(ttl, g.maxLifetime())
	}
	keys := len(l.cleanup) + l.forgotten
	if keys == 0 {
		return nil
	}
	return fmt.Errorf("%s: %d keys may be left, for at most %v after the node answers again", l.Node, keys, ttl)
}

// Disown has nothing more come of a key: its acquire is not sent, or what that sets is released
// as soon as it is answered. What the node has already is left.
func (l *Lane) Disown(g *Grant) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.disown(g)
}

func (l *Lane) disown(g *Grant) (done bool) {
	switch c := g.acquire; {
	case c == nil, l.dequeue(c):
	case c.state == sent:
		g.unwanted, c.over = true, true // finishCall schedules the release
	default:
		return false
	}
	return true
}

// Undo sees to it that what a node has of a key, or may yet have, is released before
// anything is sent that is queued after this call.
func (l *Lane) Undo(g *Grant) {
	l.mu.Lock()
	if !l.disown(g) {
		l.scheduleCleanup(g, l.sinceStart(l.Clock.Now()))
	}
	l.mu.Unlock()
	l.wakeUp()
}
