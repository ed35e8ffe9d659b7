package lane

import (
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// A TokenState tracks whether one node may be storing one lock token. It determines whether a release
// is necessary, how long to retry it, and whether the key may be set again.
//
// The zero TokenState represents an unused token. The node's Lane.mu guards all fields, and times are
// relative to the creation of the lane.
type TokenState struct {
	acquire *Request // the request that sets the key: the original, or the latest restore

	// acquireConn and extendConn are the connections on which an unanswered acquire and an unanswered
	// extend were sent, or nil.
	acquireConn, extendConn *connStatus

	confirmed *server // process that last granted an acquire, swap or extend; Restore clears it

	ttl   time.Duration // longest TTL that the key may have been given on the node
	since time.Duration // latest time at which the key's TTL may have started, unless a request runs later

	retryAt time.Duration // when to send the next cleanup release

	presence       keyPresence // whether the node may have the key
	releaseOnReply bool        // the pending acquire was undone: release the key once it completes
	inCleanup      bool        // this TokenState is in Lane.cleanup
	tries          uint8       // number of cleanup retries, capped at 5; each doubles the next pause
}

// Inherited returns the TokenState for a new token that will replace the token of an
// existing key. ttl is the longest TTL that the key may already have.
func Inherited(ttl time.Duration) TokenState { return TokenState{ttl: ttl} }

// A keyPresence is the state of a lock token on a node. The package comment describes the values.
type keyPresence uint8

const (
	neverSet keyPresence = iota
	maybeSet
	gone
)

// A connStatus records whether commands sent on a connection may still run. A TokenState refers to it
// when an operation got no reply on that connection.
type connStatus struct {
	fate   fate          // whether the connection is open, was killed or could not be killed
	since  time.Duration // when the lane replaced this connection, relative to Lane.createdAt
	server *server       // the server process at the other end
}

// A fate describes whether the node may still execute a connection's unread commands.
type fate uint8

const (
	open       fate = iota // the commands may run: the connection is open or its state is unknown
	killed                 // the commands were discarded with the connection
	unkillable             // the commands may run: the connection was replaced but could not be killed
)

// A server represents one Redis process. When it ends, so do all its connections.
type server struct {
	ended bool // a later connection has shown that the process restarted
}

// mayExecute reports whether the node may still execute commands sent on the connection. It returns
// false if s is nil.
func (s *connStatus) mayExecute() bool { return s != nil && s.fate != killed && !s.server.ended }

// maySetLater reports whether the node may still execute the acquire. If so,
// there is no bound on when the key expires.
func (ts *TokenState) maySetLater() bool { return ts.acquireConn.mayExecute() }

// isSettled reports whether no request that sets the key is queued, in flight or may still run.
func (ts *TokenState) isSettled() bool {
	return ts.acquire.state != queued && ts.acquire.state != sent && !ts.maySetLater()
}

// mayOutliveRelease reports whether the acquire could run after a release, because it got no reply on
// a connection that could not be killed. The release must then be repeated.
func (ts *TokenState) mayOutliveRelease() bool {
	return ts.maySetLater() && ts.acquireConn.fate == unkillable
}

// isUnread reports whether the node may have yet to read the acquire: it is in
// flight, or got no reply on a connection that has not been killed or replaced.
func (ts *TokenState) isUnread() bool { return ts.maySetLater() && ts.acquireConn.fate == open }

// expiresSoon reports whether the node may have the key, with less than half of its TTL left.
func (ts *TokenState) expiresSoon(now time.Duration) bool {
	left := ts.since + ts.ttl - now
	return ts.presence == maybeSet && 0 < left && left < ts.ttl/2
}

// latestExpiry returns the time by which the key will have expired. The bound
// does not hold while isUnread reports true.
func (ts *TokenState) latestExpiry(d clock.Drift) time.Duration {
	since, ttl := ts.since, ts.maxLifetime()
	for _, s := range []*connStatus{ts.acquireConn, ts.extendConn} {
		if s != nil {
			since = max(since, s.since)
		}
	}
	return since + ttl + d.Over(ttl)
}

// maxLifetime returns the longest time that the node may keep the key. A pending extend doubles it,
// because the extend could run just before the key expires.
func (ts *TokenState) maxLifetime() time.Duration {
	if ts.extendConn.mayExecute() {
		return 2 * ts.ttl
	}
	return ts.ttl
}

// recordSend updates ts when op is sent on connection on. An acquire or swap makes it maybeSet. For
// those and an extend, ts keeps the connection and the TTL, to bound the key's lifetime.
func (ts *TokenState) recordSend(op *node.Op, on *connStatus, now time.Duration) {
	switch op.Kind {
	case node.OpAcquire, node.OpSwap:
		ts.presence, ts.acquireConn, ts.since = maybeSet, on, now
	case node.OpExtend:
		if ts.extendConn.mayExecute() && ts.extendConn.fate == unkillable {
			break // keep tracking the earlier extend, which may run after this one
		}
		ts.extendConn = on
	default:
		return
	}
	ts.ttl = max(ts.ttl, op.TTL)
}

// recordReply updates from the reply to op whether the node may have the key, and when its TTL may
// have started. cutOff indicates that the connection failed before a reply arrived.
func (ts *TokenState) recordReply(op *node.Op, reply *node.Reply, cutOff bool, now time.Duration) {
	if op.Kind == node.OpRelease {
		if reply.Vote != quorum.Unknown && !ts.maySetLater() {
			ts.presence = gone
		}
		return
	}
	if cutOff {
		return // op may still run, so its connection must stay recorded
	}
	switch {
	case op.Kind == node.OpExtend:
		if ts.extendConn != nil && ts.extendConn.fate == open {
			ts.extendConn = nil
		}
		ts.since = now
	case setsToken(op):
		ts.acquireConn = nil
		ts.since = now
		if reply.Nothing {
			ts.presence = neverSet
		} else if reply.Vote == quorum.Denied {
			ts.presence = gone
		}
	}
}

// Restore queues req, an acquire or swap that sets a key on a node that lacks it, and reports whether
// req was queued. It returns false if the lane is rejecting requests, or if an earlier acquire may
// still run, since releasing req would not undo the earlier acquire.
func (l *Lane) Restore(req *Request, now clock.Instant) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	ts := req.TokenState
	if !ts.isSettled() || l.rejectReason(now) != nil {
		return false
	}
	ts.acquire, ts.confirmed, req.state = req, nil, queued
	l.queue = append(l.queue, req)
	l.wakeExtraSender()
	l.wakeUp()
	return true
}

// IsSettled reports whether no acquire of ts is pending or may still run, so that the node can get
// the key only through a new call of [Lane.Restore].
func (l *Lane) IsSettled(ts *TokenState) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return ts.isSettled()
}

// HasConfirmed reports whether the node has granted an acquire, swap or extend of ts's lock token
// since the latest restore was queued, and is not known to have restarted afterward.
func (l *Lane) HasConfirmed(ts *TokenState) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return ts.confirmed != nil && !ts.confirmed.ended
}

// StopAcquire stops ts's acquire from being sent or resent, but releases no key, because another
// owner may be using it. The package comment compares it with the alternatives.
func (l *Lane) StopAcquire(ts *TokenState) {
	l.mu.Lock()
	defer l.mu.Unlock()
	ts.acquire.noResend = true
	l.dequeue(ts.acquire)
}

// Adopt records that the node may have the key of req, an acquire that another process sent.
func (l *Lane) Adopt(req *Request, now clock.Instant) {
	l.mu.Lock()
	defer l.mu.Unlock()
	req.state, req.reply = answered, &plainGrant
	*req.TokenState = TokenState{acquire: req, presence: maybeSet, ttl: req.Op.TTL, since: l.sinceStart(now)}
}

// UndoPending withdraws ts's acquire if it is queued, or releases its key on reply if it was sent.
// It keeps the key of an answered acquire. The package comment compares it with the alternatives.
func (l *Lane) UndoPending(ts *TokenState) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.undoPending(ts)
}

// undoPending withdraws ts's acquire if it is queued, or has its key released on reply if it was
// sent. It returns false if the acquire was answered: the caller must then release the key. l.mu
// must be held.
func (l *Lane) undoPending(ts *TokenState) (done bool) {
	req := ts.acquire
	if req == nil {
		return true
	}
	neverSent := l.dequeue(req)
	if neverSent {
		return true
	}
	if req.state == sent {
		ts.releaseOnReply = true // finishRequest schedules the release
		req.noResend = true
		return true
	}
	return false
}

// Undo cancels ts's acquire and releases any key that it has set or may still
// set. The release is sent before any later request for the same key.
//
// The queued acquire of a fair queue's waiter is still sent and then released, unless wouldDelay
// reports true. A node that missed it would order its fair queue differently from the others.
func (l *Lane) Undo(ts *TokenState) {
	l.mu.Lock()
	if req := ts.acquire; req != nil && req.state == queued && req.Op.Waiter != nil && !l.wouldDelay(req.Op.Key, l.Clock.Now()) {
		req.noResend, ts.releaseOnReply = true, true // as if it were in flight
	} else if !l.undoPending(ts) {
		l.scheduleCleanup(ts, l.sinceStart(l.Clock.Now()))
	}
	l.mu.Unlock()
	l.wakeUp()
}
