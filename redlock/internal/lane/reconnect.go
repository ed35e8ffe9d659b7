package lane

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/optional"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/wakeup"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// A connection can fail while its node is healthy: a load balancer or server
// timeout closes it when idle, or a firewall silently drops it. Calls in flight
// therefore do not fail with their connection. They are resent on the next one.
// Lock tokens make the operations idempotent. An operation that sets a token is resent
// only if the old connection's commands can no longer run. Otherwise its caller can
// repeat it with a new token; see IsCutOff.

// shouldResend reports whether to resend c because err ended the connection
// before its reply arrived. A call is resent only once, since it may itself be
// causing the failures. Lane.mu must be held.
func (req *Request) shouldResend(reply *node.Reply, err error) bool {
	silent := reply.Vote == quorum.Unknown && errors.Is(err, reply.Err)
	return silent && !req.cleanup && !req.resent && !req.noResend
}

// toleratesLateCopy reports whether c may be resent although the node may yet execute its
// first copy. Lane.mu must be held.
func (req *Request) toleratesLateCopy() bool {
	switch req.Op.Kind {
	case node.OpExtend, node.OpInspect:
		return true
	case node.OpRelease: // unless the acquire may follow it, so that its reply proves nothing
		return req.TokenState != nil && !req.TokenState.mayOutliveRelease()
	}
	return false
}

// A cutOffError is the failure of a call that was not resent on a working connection.
type cutOffError struct{ error }

func (e cutOffError) Unwrap() error { return e.error }

// IsCutOff reports whether err, from a reply, means that the call's connection has failed
// but its node has not: the lane has a new connection, on which it could not resend the call.
func IsCutOff(err error) bool {
	_, ok := err.(cutOffError)
	return ok
}

// resend moves the calls that got no reply on the previous connection to the
// front of the queue. Abandoned calls fail instead, as do those that must not run
// twice if that connection could not be killed. resend returns the failed calls.
// l.mu must be held.
func (l *Lane) resend(previous fate, now clock.Instant) (failed []*Request) {
	var resends []*Request
	for _, req := range l.unanswered {
		unsafeToResend := previous == unkillable && !req.toleratesLateCopy()
		if unsafeToResend || req.noResend {
			l.finishRequest(req, &node.Reply{Vote: quorum.Unknown, Err: cutOffError{l.reason}}, true, l.sinceStart(now))
			failed = append(failed, req)
			continue
		}
		req.resent = true
		resends = append(resends, req)
	}
	l.unanswered = nil
	for _, req := range l.queue {
		if req.state == queued && req.Op.Kind == node.OpRelease && req.TokenState != nil && req.TokenState.mayOutliveRelease() {
			l.scheduleCleanup(req.TokenState, l.sinceStart(now)) // the acquire may run after this release
		}
	}
	l.queue = append(resends, l.queue...)
	return failed
}

// ResendMayRun reports whether g's acquire was sent twice and the node may still run
// the second copy. It could then set the key again after another client deleted it.
func (l *Lane) ResendMayRun(ts *TokenState) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return ts.acquire.resent && ts.acquire.Op.Kind == node.OpAcquire && ts.maySetLater()
}

// idleWatchDelay is how long a connection must be idle before the lane starts
// watching it for a disconnect.
const idleWatchDelay = 20 * time.Millisecond

// waitForWork waits up to limit for the lane to be woken, and reports whether
// it was. It returns an error if the connection fails or ctx is done.
func (l *Lane) waitForWork(ctx context.Context, conn node.Conn, timer clock.Timer, limit time.Duration) (woken bool, _ error) {
	if limit <= 0 {
		return false, context.Cause(ctx)
	}
	idle, watches := conn.(optional.Idler)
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

// waitWhileIdle continues waitForWork while also watching conn for a
// disconnect.
func (l *Lane) waitWhileIdle(ctx context.Context, conn optional.Idler, timer clock.Timer) (woken bool, _ error) {
	idling, stop := context.WithCancel(ctx)
	ended := make(chan error, 1)
	go func() {
		defer close(ended)
		ended <- conn.Idle(idling)
	}()
	defer func() {
		stop()
		for range ended { // Idle must return before conn is used again
		}
	}()
	select {
	case <-l.wake:
		return true, nil
	case err := <-ended:
		return false, fmt.Errorf("connection ended: %w", cmp.Or(err, context.Cause(ctx)))
	case <-ctx.Done():
		return false, context.Cause(ctx)
	case <-timer.C():
		return false, nil
	}
}

// minOverdueDelay is the minimum wait for a reply before trying a second
// connection, because replies occasionally take this long on a busy machine. If
// half of the callers' longest node timeout is shorter, that is the minimum
// instead.
const minOverdueDelay = 25 * time.Millisecond

// errOverdue means that a stalled connection was replaced with a working one.
var errOverdue = errors.New("reply overdue; switching to a new connection")

// watchForStall opens a second connection when a reply is overdue. If it
// connects before the reply arrives, watchForStall saves it as l.successor,
// calls end with errOverdue and closes conn.
func (l *Lane) watchForStall(ctx context.Context, conn node.Conn, end context.CancelCauseFunc) {
	timer := l.Clock.NewTimer(IdlePing)
	timer.Stop() // until a batch is outstanding
	defer timer.Stop()
	for ctx.Err() == nil {
		oldest, left := l.untilOverdue(2 * conn.Peer().RoundTrip)
		if left > 0 {
			timer.Reset(left)
		} else if !oldest.IsZero() {
			begun := l.Clock.Now()
			next, err := l.Node.Connect(ctx, l.CloseAfter)
			switch {
			case err != nil:
				timer.Reset(l.stallPause(begun))
			case l.hasBatchSentBy(oldest):
				l.successor = next
				end(errOverdue)
				conn.Close()
				return
			default:
				next.Close()
				timer.Reset(BarredPause)
			}
		}
		select {
		case <-timer.C():
		case <-l.stallWake:
		case <-ctx.Done():
		}
	}
}

// stallPause returns the delay after watchForStall's attempt to connect, made at begun, has
// failed. Until the lane rejects calls, they need the node without calling RequestReconnect.
func (l *Lane) stallPause(begun clock.Instant) time.Duration {
	now := l.Clock.Now()
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.rejectReason(now) == nil || l.isReconnectUrgent(now) {
		return LaterPause
	}
	return max(LaterPause, idlePause(begun, now))
}

// wakeStallWatcher ends the current or next pause of watchForStall.
func (l *Lane) wakeStallWatcher() { wakeup.Signal(l.stallWake) }

// untilOverdue returns the send time of the oldest outstanding batch and the
// delay until the next check, which is not positive if the reply is overdue.
// With no batch outstanding, it returns zeros, and the next batch wakes
// watchForStall.
//
// A reply is overdue after half of the callers' node timeout or after the
// duration usual, whichever is longer. Until the connection has completed a
// batch, it is kept for at least BarredPause, because the node may just be slow. If extra batches
// have raised the load above MaxBatchSize, the time counts from the latest reply: on a node with
// little throughput, a batch also waits for those before it, and resends would add to the load.
func (l *Lane) untilOverdue(usual time.Duration) (oldest clock.Instant, left time.Duration) {
	now := l.Clock.Now()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.stallWatcherAsleep = !l.inFlight()
	if l.stallWatcherAsleep {
		return clock.Instant{}, 0
	}
	oldest = l.batches[0].sentAt
	callerLimit := l.CallerTimeout / 2
	if !l.cannotKill {
		callerLimit = min(callerLimit, max(l.minTimeout/2, minOverdueDelay))
	}
	usual = max(usual, callerLimit)
	limit := usual
	if !l.hasCompletedBatch {
		limit = max(limit, BarredPause-oldest.Lower(l.since))
	}
	silence := now.Lower(oldest)
	loadMayBeExtra := l.extraBatches > 0 || !l.distance.far // a nearby node has no other source of load
	if loadMayBeExtra && l.batches[0].load > MaxBatchSize {
		silence = min(silence, l.sinceStart(now)-l.repliedAt)
	}
	return oldest, min(limit-silence, usual)
}

// hasBatchSentBy reports whether a batch sent at or before sentAt is
// outstanding.
func (l *Lane) hasBatchSentBy(sentAt clock.Instant) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.inFlight() && sentAt.Lower(l.batches[0].sentAt) >= 0
}

// replaceConnStatus records whether the previous connection's commands may still run,
// creates the link for the new connection, and makes all cleanup releases due
// immediately. l.mu must be held.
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
