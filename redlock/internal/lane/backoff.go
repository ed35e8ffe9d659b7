package lane

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/clock"
)

// A connection attempt can burden healthy servers, which are asked for the master's address. A lane
// therefore makes frequent attempts only while reconnecting is urgent; see isReconnectUrgent.

const (
	// FirstPause is the delay after a first failure to connect, and LaterPause is the delay after
	// each further failure, while reconnecting is urgent.
	FirstPause, LaterPause = 50 * time.Millisecond, 100 * time.Millisecond
	// IdlePause is the average time between connection attempts while reconnecting is not urgent, and
	// MaxIdlePause is the longest.
	IdlePause, MaxIdlePause = time.Second, IdlePause + idleJitter
	// BarredPause is the delay before reconnecting to a node that is reachable
	// but not eligible to vote, or whose outage has outlasted briefOutage.
	BarredPause = time.Second

	idleJitter = IdlePause / 4 // largest random deviation from IdlePause
	// briefOutage is how long after losing its connection a lane keeps its usual pauses although
	// Config.IsOutage applies. It covers a cluster's election.
	briefOutage = 3 * time.Second
	// A connection attempt that takes slowFailure to fail is followed by only the minimum pause,
	// which RequestReconnect cannot shorten.
	slowFailure = IdlePause - idleJitter
)

// RequestReconnect asks a lane that has rejected a request to reconnect now, because the other nodes
// could not decide the round. It reports whether the lane now accepts requests.
//
// If the lane is down, it starts a connection attempt at once, and queues requests until that attempt
// ends. It does not if a reconnect was requested within LaterPause, which limits the rate of
// attempts. Nor does it if the previous attempt was slow to fail, which would delay the callers, or
// if the node is barred or in a long outage; see Lane.canRetryNow.
func (l *Lane) RequestReconnect() bool {
	now := l.Clock.Now()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.requestReconnect(now)
	return l.rejectReason(now) == nil
}

// requestReconnect makes reconnecting urgent. Unless it has run within LaterPause, it also has a
// lane that is down connect at once, if l.canRetryNow allows. l.mu must be held.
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

// isReconnectUrgent reports whether the lane should make frequent connection attempts. It should for
// IdlePause after its creation, the loss of a connection or requestReconnect, while it is closing,
// and while it has unexpired keys to delete. l.mu must be held.
func (l *Lane) isReconnectUrgent(now clock.Instant) bool {
	if l.closing || now.Lower(l.lostAt) < IdlePause {
		return true
	}
	if !l.reconnectWantedAt.IsZero() && now.Lower(l.reconnectWantedAt) < IdlePause {
		return true
	}
	// Ignore keys past their TTL: one whose acquire got no reply stays listed while the node is down.
	at := l.sinceStart(now)
	return slices.ContainsFunc(l.cleanup, func(ts *TokenState) bool { return at <= ts.latestExpiry(l.Drift) })
}

// idlePause returns the delay after a failed connection attempt that started at begun, if
// reconnecting is not urgent. The duration of the attempt counts toward it.
func idlePause(begun, now clock.Instant) time.Duration {
	took := now.Lower(begun)
	if took >= slowFailure {
		return 0
	}
	// The seed differs between processes, and is reproducible under a simulated clock.
	random := rand.New(rand.NewPCG(uint64(now.Wall().UnixNano()), 0))
	return MaxIdlePause - time.Duration(random.Int64N(int64(2*idleJitter))) - took
}

// pause waits until the next connection attempt is due or ctx is done. The attempt is due after
// minPause if reconnecting is urgent, and otherwise after nonUrgentPause if that is longer. In state
// retryRequested, it is due at once.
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
