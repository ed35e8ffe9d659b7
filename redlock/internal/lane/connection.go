package lane

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// IdlePing is how long a connection may be idle before the lane sends a health check.
const IdlePing = 5 * time.Second

// Run connects to the node, sends batches and reconnects as necessary. It returns when the lane is
// closed and drained, or when ctx is done, which closes the connection. The Locker waits for it.
func (l *Lane) Run(ctx context.Context) {
	ctx, cancelRun := context.WithCancel(ctx)
	defer cancelRun()
	l.mu.Lock()
	l.cancelRun = cancelRun
	l.mu.Unlock()
	timer := l.Clock.NewTimer(IdlePing)
	defer timer.Stop()
	defer func() {
		if l.successor != nil {
			l.successor.Close()
		}
	}()
	for {
		begun := l.beginAttempt()
		err := l.connectAndServe(ctx, timer)
		if err == nil || l.isDrained() {
			return
		}
		stopping := ctx.Err() != nil
		minPause, nonUrgentPause := l.markDisconnected(err, begun, stopping)
		if minPause > 0 {
			l.pause(ctx, timer, minPause, nonUrgentPause)
		}
		if ctx.Err() != nil {
			l.markDisconnected(err, begun, true) // requests may have been queued for the next attempt
			return
		}
	}
}

// beginAttempt records the start of a connection attempt, and returns the time.
func (l *Lane) beginAttempt() clock.Instant {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.state == retryRequested {
		l.state = retrying
	}
	return l.Clock.Now()
}

// connectAndServe opens and serves one connection. It returns nil once the lane
// is closed and drained, and otherwise the error that ended the connection.
func (l *Lane) connectAndServe(ctx context.Context, timer clock.Timer) error {
	if l.isDrained() {
		return nil
	}
	conn, frozen, err := l.connectAndWatch(ctx)
	if frozen && err != nil { // retry, because the freeze may have caused a timeout
		conn, err = l.connect(ctx)
	}
	if err != nil {
		return err
	}
	defer conn.Close()
	// Send ignores ctx, so close the connection to interrupt it.
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	return l.resume(ctx, conn, timer)
}

// connect opens a connection, or takes l.successor, and returns it if Config.Admit accepts it.
func (l *Lane) connect(ctx context.Context) (admitted node.Conn, err error) {
	conn := l.successor
	l.successor = nil
	if conn == nil {
		if conn, err = l.Node.Connect(ctx, l.CloseAfter); err != nil {
			return nil, err
		}
	}
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	if admitted, err = l.Admit(ctx, conn); err != nil {
		conn.Close()
	}
	return admitted, err
}

// freezeCheck is how often connectAndWatch reads the clock. If a reading is delayed by more than
// another freezeCheck, the process was frozen.
const freezeCheck = 250 * time.Millisecond

// connectAndWatch calls connect, and also reports whether the process was frozen meanwhile, as
// a cloud function is between requests.
func (l *Lane) connectAndWatch(ctx context.Context) (conn node.Conn, frozen bool, err error) {
	pending, finish := context.WithCancel(context.Background())
	last := l.Clock.Now()
	go func() {
		defer finish()
		conn, err = l.connect(ctx)
	}()
	for finished := false; !finished; {
		finished = clock.Sleep(pending, l.Clock, freezeCheck) != nil
		now := l.Clock.Now()
		frozen = frozen || now.Lower(last) > 2*freezeCheck
		last = now
	}
	return conn, frozen, err
}

// resume kills the previous connection, queues its unanswered requests for resending and sends the
// cleanup releases that are due. It then serves conn, and returns what serve returns.
func (l *Lane) resume(ctx context.Context, conn node.Conn, timer clock.Timer) error {
	peer := conn.Peer()
	previous, err := killPrevious(ctx, conn, l.lastPeer)
	if err != nil {
		return err
	}
	now := l.Clock.Now()
	l.mu.Lock()
	if l.state.awaitsRetry() {
		l.state = reconnecting // the batches below may carry requests, whose replies must count
	}
	restarted := l.lastPeer.RunID != peer.RunID
	l.replaceConnStatus(previous, restarted, now)
	l.distance = distance{roundTrip: peer.RoundTrip, far: peer.RoundTrip >= farLatency}
	l.window = window{}
	l.latency.Store(int64(peer.RoundTrip))
	unidentified := peer.ID == 0 || peer.RunID == ""
	killFailed := !restarted && previous == unkillable
	l.cannotKill = unidentified || killFailed
	failed := l.resend(previous, now)
	l.mu.Unlock()
	l.lastPeer = peer
	deliverReplies(failed, nil, now)

	// Send the cleanup releases that are due before accepting new requests.
	b := new(batch)
	for l.nextWake() == 0 {
		l.fillBatch(conn, b)
		if len(b.requests) == 0 {
			break // the keys have expired since nextWake
		}
		if err := l.send(ctx, conn, b); err != nil {
			return err
		}
	}
	l.markConnected()
	return l.serve(ctx, conn, timer)
}

// replaceConnStatus records whether the previous connection's commands may still run, creates the
// connStatus of the new connection, and makes all cleanup releases due at once. l.mu must be held.
func (l *Lane) replaceConnStatus(previous fate, restarted bool, now clock.Instant) {
	l.connStatus.fate, l.connStatus.since = previous, l.sinceStart(now)
	reached := l.connStatus.server
	if restarted && previous == killed {
		reached.ended = true // the restart also closed connections that could not be killed
		reached = &server{}
	}
	l.connStatus = &connStatus{server: reached}
	for _, ts := range l.cleanup {
		ts.retryAt = 0
	}
}

// Bar marks an error of Config.Admit as meaning that the node is not eligible to vote.
func Bar(err error) error { return barredError{err} }

// barredError wraps the reason why a node is not eligible to vote.
type barredError struct{ error }

func (e barredError) Unwrap() error { return e.error }

// isBarred reports whether err means that the node is barred: reachable, but not eligible to vote.
func isBarred(err error) bool { return errors.As(err, new(barredError)) }

// killPrevious kills the previous connection on the server, so that its unread
// commands cannot run later. The result says whether they still can. When a
// paused node resumes, it executes buffered commands even if the client has
// closed the socket, so an acquire could run after its own release.
//
// Client IDs are reused after a restart. The kill is therefore sent only to the
// same server process; otherwise it could close an unrelated connection.
func killPrevious(ctx context.Context, conn node.Conn, before node.Peer) (fate, error) {
	now := conn.Peer()
	switch {
	case before.ID == 0 || before.RunID == "" || now.RunID == "":
		return unkillable, nil
	case before.RunID != now.RunID:
		return killed, nil // the restart closed the connection
	}
	err := conn.Kill(ctx, before.ID)
	if errors.Is(err, errors.ErrUnsupported) {
		return unkillable, nil
	}
	return killed, err
}

// markConnected makes the lane accept requests and reports the node as up.
func (l *Lane) markConnected() {
	l.mu.Lock()
	l.state, l.reason = working, nil
	l.since, l.hasCompletedBatch = l.Clock.Now(), false
	l.mu.Unlock()
	l.Changed(true, nil)
}

// markDisconnected records that err has ended a connection or a connection attempt.
// begun is when that attempt started. stopping indicates that Run will not connect
// again. Only Run's goroutine may call it, and l.mu must not be held.
//
// In two cases, neither of which applies when stopping, the lane keeps its requests and
// both results are zero, so that Run connects again at once:
//   - The lane was working, and this is not the second or a later short-lived
//     connection in a row. It enters state reconnecting.
//   - A retry was requested during the attempt, and the failure sets l.canRetryNow.
//     The lane stays in state retryRequested.
//
// Otherwise the lane enters state down, and its queued and unanswered requests fail. The results are
// then the arguments for pause: Run waits for minPause if isReconnectUrgent reports true, and
// otherwise for the longer of the two.
//
// markDisconnected calls Config.Changed if the lane was connecting or working, or if
// err bars the node and the previous failure did not.
func (l *Lane) markDisconnected(err error, begun clock.Instant, stopping bool) (minPause, nonUrgentPause time.Duration) {
	now := l.Clock.Now()
	reason := err
	barred := isBarred(err)
	if !barred {
		reason = fmt.Errorf("not connected: %w", err)
	}

	l.mu.Lock()
	previous := l.state
	alreadyReportedDown := previous != connecting && previous != working
	newlyBarred := barred && !isBarred(l.reason)
	next := down
	if previous == working {
		next = l.recordConnectionLoss(now, stopping)
	}
	longOutage := l.IsOutage != nil && l.IsOutage(err) && now.Lower(l.lostAt) > briefOutage
	unlikelyToRecoverSoon := barred || longOutage
	l.canRetryNow = !unlikelyToRecoverSoon && !stopping && now.Lower(begun) < slowFailure
	if previous == retryRequested && l.canRetryNow {
		// The failed attempt began before requestReconnect ran, and the node may have returned since.
		next = retryRequested
	}
	l.state = next
	l.reason = reason
	l.since = now
	var failed []*Request
	if next == down {
		// There is no connection to resend the unanswered requests on, so they fail too.
		l.queue = append(l.unanswered, l.queue...)
		l.unanswered = nil
		failed = l.rejectQueued(now)
	}
	l.mu.Unlock()

	deliverReplies(failed, reason, now)
	if !alreadyReportedDown || newlyBarred {
		l.Changed(false, err)
	}

	if next != down {
		return 0, 0
	}
	if unlikelyToRecoverSoon {
		return BarredPause, 0
	}
	repeatedFailure := previous == down || previous.awaitsRetry()
	if repeatedFailure {
		return LaterPause, idlePause(begun, now)
	}
	return FirstPause, idlePause(begun, now)
}

// recordConnectionLoss updates l.shortLived and l.lostAt for a working lane whose
// connection has ended at now. It returns the next state: down if Run is stopping or if
// both this connection and the previous one were short-lived, and otherwise reconnecting.
// l.mu must be held.
//
// A connection is short-lived if it failed within LaterPause without completing a batch,
// unless watchForStall has replaced it.
func (l *Lane) recordConnectionLoss(now clock.Instant, stopping bool) state {
	previousShortLived := l.shortLived
	if !stopping {
		l.shortLived = !l.hasCompletedBatch && l.successor == nil && now.Lower(l.since) < LaterPause
	}
	if !l.shortLived {
		l.lostAt = now
	}
	// Without a pause, a node that drops every connection would cause a busy loop.
	dropsConnections := previousShortLived && l.shortLived
	if stopping || dropsConnections {
		return down
	}
	return reconnecting
}
