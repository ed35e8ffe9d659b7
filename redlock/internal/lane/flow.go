package lane

import (
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// Flow control decides when a lane sends, and what it does if its node cannot keep up.
//
// Sending:
//   - A lane has as many flights outstanding as the node's distance allows (room), and
//     spreads them over the round trip (flightGap).
//
// Shedding, from the mildest measure to the strongest:
//   - While calls for a key would be delayed, a release withdraws its unsent acquire
//     (isLate).
//   - A lane that has not emptied its queue for Config.Late drops the calls that have
//     waited too long to be of use (shedLoad).
//   - A lane that has waited for its node for Config.Stall rejects all calls (rejectReason).

// MaxFlight is the maximum number of operations in one flight.
const MaxFlight = 512

// MaxOutstanding is the maximum number of operations in all outstanding flights. On a
// high-latency link, it limits the operations per round trip, and so the number of
// leases that can be renewed.
const MaxOutstanding = 4 * MaxFlight

// room returns how many operations a flight may have if it is sent now. l.mu must be held.
func (l *Lane) room() int {
	if len(l.flights) >= l.distance.flightLimit() {
		return 0
	}
	return min(MaxFlight, MaxOutstanding-l.callsInFlight)
}

// flightGap returns how long to wait before the next flight, or reports that the lane is
// full until an outstanding one ends.
//
// A busy lane would otherwise use up its flights early in each round trip, and then queue
// calls for the rest of it. Once half of MaxFlights are outstanding, the others are
// therefore spread over the time until the oldest is due.
func (l *Lane) flightGap() (gap time.Duration, full bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	full = l.room() == 0
	if full || len(l.flights) < MaxFlights/2 {
		return 0, full
	}
	unused := l.distance.flightLimit() - len(l.flights)
	untilReply := l.distance.roundTrip - l.oldestFlightAge(l.Clock.Now())
	return untilReply / time.Duration(unused+1), false
}

// maxBacklog is the number of delayed acquires of one key above which a lane is late
// for that key. A flight takes only one, so a node that is slower than the majority
// would otherwise fall behind on a busy key without limit.
const maxBacklog = 4

// isLate reports whether a call for key would be delayed. l.mu must be held.
//
// Submit uses it for a release whose acquire is still queued. If the lane is
// late, neither is sent. Otherwise both are about to be sent together, which
// costs little and obtains the node's vote on the release.
func (l *Lane) isLate(key string, now clock.Instant) bool {
	return l.state != working || l.oldestFlightAge(now) > l.Late || l.backlog[key] > maxBacklog
}

// rejectReason returns the reason why the lane is rejecting calls, or nil. l.mu
// must be held.
func (l *Lane) rejectReason(now clock.Instant) error {
	awaitsReconnect := l.state == reconnecting || l.state.awaitsRetry()
	switch {
	case l.state == down:
		return l.reason
	case awaitsReconnect && now.Lower(l.since) > l.Stall:
		return l.reason
	case l.oldestFlightAge(now) > l.Stall:
		return ErrStalled
	}
	return nil
}

// dropsPerTimeout limits how often shedLoad scans the queue in each Config.Late.
const dropsPerTimeout = 8

// shedLoad drops stale calls if the lane is behind, which means that no flight has emptied
// the queue for Config.Late. Call it after building a flight. l.mu must be held.
//
// It measures the delay instead of predicting it, because a node's capacity depends on its
// latency, its Conn and the keys. A burst that is sent in time therefore loses nothing.
func (l *Lane) shedLoad(now clock.Instant) {
	at := l.sinceStart(now)
	switch {
	case len(l.queue) == l.withdrawn:
		l.dropAt = 0
	case l.dropAt == 0:
		l.dropAt = at + l.Late
	case at >= l.dropAt:
		l.dropAt = at + l.Late/dropsPerTimeout
		l.dropStale(now)
	}
}

// dropStale withdraws the queued calls that have waited too long. Their callers have
// stopped waiting for a reply. Stamps, restores and the releases of keys that the node may
// have stay queued. l.mu must be held.
func (l *Lane) dropStale(now clock.Instant) {
	for _, c := range l.queue {
		round, timed := c.Receiver.(timedReceiver)
		if !timed {
			continue
		}
		waited := now.Lower(round.Started())
		if waited <= l.Late {
			return // the queue is in order of age
		}
		release := c.Op.Kind == node.OpRelease
		switch {
		case release && c.Grant != nil:
			if c.Grant.acquire.state == queued {
				l.dequeue(c.Grant.acquire)
				l.dequeue(c)
			}
		case release && c.Op.Waiter != nil:
			if waited > l.Stall {
				l.dequeue(c) // the waiter's entry expires instead
			}
		case c.Grant != nil:
			// By now a renewal is due, which restores a missing key. A shorter limit
			// would cost leases that the node can carry.
			if waited > max(l.Stall, c.Op.TTL/3) {
				l.dequeue(c)
			}
		}
	}
}
