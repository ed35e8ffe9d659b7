package lane

import (
	"context"
	"errors"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/redlock/internal/wakeup"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// minOverdueDelay is the minimum wait for a reply before trying a second connection, because replies
// occasionally take this long on a busy machine. If half of Config.CallerTimeout is shorter, that is
// the minimum instead.
const minOverdueDelay = 25 * time.Millisecond

// errOverdue means that a connection was replaced with a new one because its reply was overdue.
var errOverdue = errors.New("reply overdue; switching to a new connection")

// watchForStall opens a second connection when a reply is overdue. If it connects before the reply
// arrives, watchForStall saves it as l.successor, calls end with errOverdue and closes conn.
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

// stallPause returns the delay after watchForStall's connection attempt, made at begun, has failed.
// While the lane accepts requests, it treats reconnecting as urgent, because callers use
// RequestReconnect only after a rejection.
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

// untilOverdue returns the send time of the oldest outstanding batch and the delay until the next
// check, which is not positive if the reply is overdue. With no batch outstanding, it returns zeros,
// and the next batch wakes watchForStall.
//
// A reply is overdue after half of l.minTimeout (but see minOverdueDelay), or half of
// Config.CallerTimeout if l.cannotKill is set. It is never overdue before usual has passed. Until the
// connection has completed a batch, it is kept for at least BarredPause, because the node may just be
// slow. If extra batches have raised the load above MaxBatchSize, the time counts from the latest
// reply: on a node with little throughput, a batch also waits for those before it, and resends would
// add to the load.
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
	loadMayBeExtra := l.extraBatches > 0 || !l.distance.far // a nearby node has only one regular batch
	if loadMayBeExtra && l.batches[0].load > MaxBatchSize {
		silence = min(silence, l.sinceStart(now)-l.repliedAt)
	}
	return oldest, min(limit-silence, usual)
}

// hasBatchSentBy reports whether a batch sent at or before sentAt is outstanding.
func (l *Lane) hasBatchSentBy(sentAt clock.Instant) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.inFlight() && sentAt.Lower(l.batches[0].sentAt) >= 0
}
