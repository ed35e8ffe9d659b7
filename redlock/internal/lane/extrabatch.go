package lane

import (
	"context"
	"time"

	"github.com/quorumlock/quorumlock/internal/optional"
	"github.com/quorumlock/quorumlock/redlock/internal/wakeup"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// Pipelines reports whether conn declares that it can send another batch now, without waiting for
// earlier replies. Only then does it get an extra batch. Custom nodes do not declare it, because
// their Send may be serial.
func Pipelines(conn node.Conn) bool {
	p, ok := conn.(optional.Pipeliner)
	return ok && p.Pipelines()
}

// Nudge sends a health check whose only purpose is to make TCP retransmit a lost packet. If conn has
// a Nudge method, it is used instead of Send, so that the reply cannot end the connection.
//
// A batch of requests would cause the retransmission too, but the node may have hung. If the
// connection were then lost and could not be killed, an acquire on it could run at any later time.
func Nudge(ctx context.Context, conn node.Conn) error {
	if n, ok := conn.(optional.Nudger); ok {
		return n.Nudge(ctx)
	}
	return conn.Send(ctx, nil)
}

// sendExtraBatches builds extra batches while serve waits for a slow reply, and passes them to send,
// which must not block. It returns when ctx is done.
func (l *Lane) sendExtraBatches(ctx context.Context, conn node.Conn, send func(*batch)) {
	timer := l.Clock.NewTimer(IdlePing)
	timer.Stop() // until an extra batch is needed
	defer timer.Stop()
	for ctx.Err() == nil {
		// Let other goroutines queue requests or finish batches before untilExtraBatch decides
		// whether an extra batch is due. The Gather in fillBatch comes only after that decision.
		// In the simulator, Gather waits until the other goroutines are blocked.
		conn.Gather()
		left, needed := l.untilExtraBatch()
		if needed && left <= 0 {
			l.sendExtraBatch(conn, send)
			left = minExtraInterval
		}
		if needed {
			timer.Reset(left)
		}
		select {
		case <-timer.C():
		case <-l.extraWake:
		case <-ctx.Done():
		}
	}
}

// untilExtraBatch returns the delay until an extra batch is due. If none is needed, it records that
// sendExtraBatches will sleep until wakeExtraSender wakes it.
func (l *Lane) untilExtraBatch() (left time.Duration, needed bool) {
	now := l.Clock.Now()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.extraSenderAsleep = !l.needsExtraBatch(now)
	if l.extraSenderAsleep {
		return 0, false
	}
	return l.extraBatchDelay(now), true
}

// wakeExtraSender wakes sendExtraBatches if requests are waiting that only an extra batch could
// carry. Waking it for every batch would waste the CPU time of a lightly loaded client. l.mu must be
// held.
func (l *Lane) wakeExtraSender() {
	if l.extraSenderAsleep && l.isBlocked() {
		l.extraSenderAsleep = false
		wakeup.Signal(l.extraWake)
	}
}

// sendExtraBatch builds an extra batch and passes it to send, unless none may be sent now.
func (l *Lane) sendExtraBatch(conn node.Conn, send func(*batch)) {
	if !Pipelines(conn) {
		return
	}
	b := batchPool.Get().(*batch)
	b.extra = true
	l.fillBatch(conn, b)
	if len(b.requests) == 0 && !b.isNudge {
		b.reset()
		batchPool.Put(b)
		return
	}
	send(b)
}
