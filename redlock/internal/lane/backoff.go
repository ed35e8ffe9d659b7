package lane

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/clock"
)

// An attempt to connect can burden healthy servers, which are asked for the master's
// address. A lane therefore makes frequent attempts only while its node is needed: for
// IdlePause after its start, the loss of a connection or a call of RequestReconnect, and for as long as
// it has keys to delete.

const (
	// FirstPause is the delay after a first failure to connect, and LaterPause
	// is the delay after each further failure, while the node is needed.
	FirstPause, LaterPause = 50 * time.Millisecond, 100 * time.Millisecond
	// IdlePause is the average time between attempts to connect to a node that is not
	// needed, and MaxIdlePause is the longest.
	IdlePause, MaxIdlePause = time.Second, IdlePause + idleJitter
	// BarredPause is the delay before reconnecting to a node that is reachable
	// but not eligible to vote, or whose outage has outlasted briefOutage.
	BarredPause = time.Second

	idleJitter = IdlePause / 4
	// briefOutage is how long a node stays needed while Config.IsOutage applies. It covers a
	// cluster's election.
	briefOutage = 3 * time.Second
	// slowFailure is the duration from which an attempt is its own backoff.
	slowFailure = IdlePause - idleJitter
)

// RequestReconnect tells a lane that has rejected a call that the other nodes could not decide it. It
// reports whether the lane now accepts calls.
//
// If the lane is down, it attempts to connect at once and queues calls until that attempt
// ends. It does not if the node was needed within LaterPause, which limits the rate of
// attempts. Nor does it if the previous attempt was slow to fail, which would delay the
// callers, or if the node is barred or in a long outage; see Lane.canRetryNow.
func (l *Lane) RequestReconnect() bool {
	now := l.Clock.Now()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.requestReconnect(now)
	return l.rejectReason(now) == nil
}

// requestReconnect implements RequestReconnect. l.mu must be held.
func (l *Lane) requestReconnect(now clock.Instant) {
	recent := !l.reconnectWantedAt.IsZero() && now.Lower(l.reconnectWantedAt) < LaterPause
	l.reconnectWantedAt = now
	if recent {
		return
	}
	if l.state == down && l.canRetryNow {
		l.state, l.since = retryRequested, now
	}
	l.wakeUp()
	l.wakeStallWatcher()
}

// isReconnectUrgent reports whether the lane should make frequent attempts to connect. l.mu must be
// held.
func (l *Lane) isReconnectUrgent(now clock.Instant) bool {
	if l.closing || now.Lower(l.lostAt) < IdlePause {
		return true
	}
	if !l.reconnectWantedAt.IsZero() && now.Lower(l.reconnectWantedAt) < IdlePause {
		return true
	}
	// A key whose acquire got no reply stays in the list for as long as the node is down.
	at := l.sinceStart(now)
	return slices.ContainsFunc(l.cleanup, func(ts *TokenState) bool { return at <= ts.latestExpiry(l.Drift) })
}

// idlePause returns the delay after a failed attempt to connect to a node that is not
// needed. The duration of the attempt counts toward it.
func idlePause(begun, now clock.Instant) time.Duration {
	took := now.Lower(begun)
	if took >= slowFailure {
		return 0
	}
	// The seed differs between processes, and is reproducible under a simulated clock.
	random := rand.New(rand.NewPCG(uint64(now.Wall().UnixNano()), 0))
	return MaxIdlePause - time.Duration(random.Int64N(int64(2*idleJitter))) - took
}

// pause waits until the next attempt to connect is due or ctx is done. That is after
// minPause if the node is needed, and otherwise after unneededPause if that is longer.
// In state retryRequested, the attempt is due at once.
func (l *Lane) pause(ctx context.Context, timer clock.Timer, minPause, nonUrgentPause time.Duration) {
	begun := l.Clock.Now()
	var length time.Duration // what the timer is set for
	for {
		now := l.Clock.Now()
		l.mu.Lock()
		next := minPause
		if l.state == retryRequested {
			next = 0
		} else if length != minPause && !l.isReconnectUrgent(now) {
			next = max(minPause, nonUrgentPause)
		}
		l.mu.Unlock()
		left := next - now.Lower(begun)
		if left <= 0 {
			return
		}
		if next != length {
			length = next
			timer.Reset(left)
		}
		select {
		case <-l.wake:
		case <-timer.C():
			return
		case <-ctx.Done():
			return
		}
	}
}
