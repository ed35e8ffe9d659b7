package lane

import (
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// A lane sends cleanup releases for keys left by failed attempts, and for keys whose release was not
// sent or got no reply. Cleanup takes priority over queued requests. A delayed cleanup cannot harm a
// new holder, because a release deletes only its own token.

// sinceStart returns a lower bound on the time since the lane was created. An
// overestimate could stop the cleanup of a key that has not expired yet.
func (l *Lane) sinceStart(now clock.Instant) time.Duration { return now.Lower(l.createdAt) }

// scheduleCleanup schedules a cleanup release of ts if the node may have its key. at is the current
// time, from sinceStart. l.mu must be held.
func (l *Lane) scheduleCleanup(ts *TokenState, at time.Duration) {
	if ts.presence != maybeSet {
		return
	}
	if ts.acquire.state == sent {
		ts.acquire.noResend = true
	}
	ts.since = at
	if !ts.inCleanup {
		ts.inCleanup, ts.tries, ts.retryAt = true, 0, 0
		l.cleanup = append(l.cleanup, ts)
		l.wakeExtraSender()
	}
}

// handleCleanupReply handles the reply to a cleanup release. It schedules a retry with backoff if the
// outcome is unknown or a delayed acquire could still set the key. l.mu must be held.
func (l *Lane) handleCleanupReply(ts *TokenState, vote quorum.Vote, at time.Duration) {
	if ts.inCleanup {
		return
	}
	keyMayRemain := vote == quorum.Unknown || ts.mayOutliveRelease()
	if !keyMayRemain {
		return
	}
	ts.inCleanup = true
	ts.retryAt = at + min(50*time.Millisecond<<ts.tries, time.Second)
	ts.tries = min(ts.tries+1, 5)
	l.cleanup = append(l.cleanup, ts)
}

// fillCleanup appends to batch the cleanup releases that are due and that l.builder accepts, until
// len(batch) is room. l.mu must be held.
func (l *Lane) fillCleanup(batch []*Request, room int, at time.Duration) []*Request {
	l.dropExpired(at)
	l.cleanup = slices.DeleteFunc(l.cleanup, func(ts *TokenState) bool {
		if ts.retryAt > at || len(batch) == room {
			return false
		}
		acquire := ts.acquire.Op
		op := &node.Op{Kind: node.OpRelease, Key: acquire.Key, Token: acquire.Token, Fair: acquire.Fair, Shared: acquire.Shared}
		if !l.builder.fits(op) {
			return false
		}
		ts.inCleanup = false
		batch = append(batch, &Request{Op: op, TokenState: ts, state: sent, cleanup: true})
		return true
	})
	return batch
}

// dropExpired removes expired keys from l.cleanup. It keeps a key if the node may not have read the
// acquire yet. If the lane is closing, it drops such a key too once its TTL has passed, and
// Unreleased reports it. l.mu must be held.
func (l *Lane) dropExpired(at time.Duration) {
	l.cleanup = slices.DeleteFunc(l.cleanup, func(ts *TokenState) bool {
		unread := ts.isUnread()
		if unread && !l.closing {
			return false
		}
		if at <= ts.latestExpiry(l.Drift) {
			return false
		}
		if unread {
			l.unreleasedAtClose = append(l.unreleasedAtClose, ts)
		}
		ts.inCleanup = false
		return true
	})
}

// nextWake returns how long the lane may sleep before a cleanup release or health check is due. It
// ignores releases that are blocked by an outstanding batch, whose completion wakes the lane.
func (l *Lane) nextWake() time.Duration {
	at := l.sinceStart(l.Clock.Now())
	l.mu.Lock()
	defer l.mu.Unlock()
	l.dropExpired(at)
	wake := IdlePing
	for _, ts := range l.cleanup {
		if wait := ts.retryAt - at; wait > 0 || !l.inFlight() {
			wake = min(wake, max(0, wait))
		}
	}
	return wake
}
