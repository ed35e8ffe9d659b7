package lane

import (
	"slices"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// A batch is a group of operations that are sent to a node together.
type batch struct {
	requests   []*Request    // the requests, in send order
	ops        []node.Op     // copies of the requests' operations, which receive the replies
	opPointers []*node.Op    // pointers into ops, as Conn.Send takes them
	sentAt     clock.Instant // when the batch became outstanding
	load       int           // number of requests in all outstanding batches at sentAt

	overlaps bool // serve may build further batches while this one is outstanding
	extra    bool // this is an extra batch, sent because the replies to earlier ones are slow
	isNudge  bool // this is an extra batch without requests; see Nudge
}

// batchPool holds empty batches, so that their buffers are reused.
var batchPool = sync.Pool{New: func() any { return new(batch) }}

// prepare copies the requests' operations and returns the copies for Conn.Send.
func (b *batch) prepare() []*node.Op {
	for _, req := range b.requests {
		b.ops = append(b.ops, *req.Op)
	}
	for i := range b.ops {
		b.opPointers = append(b.opPointers, &b.ops[i])
	}
	return b.opPointers
}

// reset empties b for reuse, and keeps its buffers.
func (b *batch) reset() {
	clear(b.requests)
	clear(b.ops)
	b.requests, b.ops, b.opPointers = b.requests[:0], b.ops[:0], b.opPointers[:0]
	b.extra, b.isNudge = false, false
}

// hasWork reports whether requests or cleanup releases are waiting to be sent. l.mu must be held.
func (l *Lane) hasWork() bool { return len(l.queue) > l.withdrawn || len(l.cleanup) > 0 }

// isQuiet reports whether no batch is outstanding. Unlike inFlight, it locks l.mu.
func (l *Lane) isQuiet() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return !l.inFlight()
}

// inFlight reports whether a batch is outstanding. l.mu must be held.
func (l *Lane) inFlight() bool { return len(l.batches) > 0 }

// oldestBatchAge returns the age of the oldest outstanding batch, or 0 if none. l.mu must be held.
func (l *Lane) oldestBatchAge(now clock.Instant) time.Duration {
	if !l.inFlight() {
		return 0
	}
	return now.Lower(l.batches[0].sentAt)
}

// fillBatch fills b with the cleanup releases that are due, followed by the queued requests that fit,
// and marks it as outstanding unless it stays empty. If b is an extra batch, fillBatch may make it an
// outstanding nudge instead.
func (l *Lane) fillBatch(conn node.Conn, b *batch) {
	conn.Gather()
	now := l.Clock.Now()
	at := l.sinceStart(now)

	l.mu.Lock()
	defer l.mu.Unlock()
	room := l.room()
	if b.extra {
		room = l.extraBatchRoom(now)
		if room == 0 {
			return
		}
		l.markBusy(l.batches[len(l.batches)-1]) // it may have been sent alone
		if l.isUnexpectedlySlow(now) {
			b.isNudge = true
			l.beginBatch(b, now)
			return
		}
	}
	l.builder.reset(l.busyKeys)
	l.filling = l.fillCleanup(l.filling[:0], room, at)
	clear(l.backlog)
	rest := l.queue[:0]
	for i, req := range l.queue {
		if len(l.filling) == room {
			rest = append(rest, l.queue[i:]...)
			break
		}
		switch {
		case req.state == unsent:
			l.withdrawn--
		case req.state == sent && req.noResend: // queued for resending, but abandoned since
			l.finishRequest(req, &node.Reply{Vote: quorum.Unknown, Err: errGivenUp}, true, at)
		case req.state == queued && l.waiters.isNeedless(req.Op):
			req.state = unsent
			l.waiters.forget(req.Op)
		case !l.builder.fits(req.Op):
			rest = append(rest, req)
			if req.Op.Kind == node.OpAcquire && !req.Op.Shared {
				l.backlog[req.Op.Key]++
			}
		default:
			req.state = sent
			l.waiters.forget(req.Op)
			if req.TokenState != nil {
				req.TokenState.recordSend(req.Op, l.connStatus, at)
			}
			l.filling = append(l.filling, req)
		}
	}
	clear(l.queue[len(rest):])
	l.queue = rest
	l.shedLoad(now)
	b.requests = l.builder.appendInOrder(b.requests[:0], l.filling)
	clear(l.filling)
	if len(b.requests) > 0 {
		l.requestsInFlight += len(b.requests)
		l.beginBatch(b, now)
	}
}

// beginBatch marks b as outstanding, and wakes the goroutines that watch for a slow reply.
// l.mu must be held.
func (l *Lane) beginBatch(b *batch, now clock.Instant) {
	b.sentAt, b.load = now, l.requestsInFlight
	b.overlaps = l.distance.far || b.extra
	if b.overlaps { // otherwise fillBatch marks its keys before building an extra batch
		l.markBusy(b)
	}
	if b.extra {
		l.extraBatches++
	}
	l.batches = append(l.batches, b)
	if l.stallWatcherAsleep {
		l.stallWatcherAsleep = false
		l.wakeStallWatcher()
	}
	l.wakeExtraSender()
}

// markBusy keeps the keys of b out of other batches until b has ended. l.mu must be held.
func (l *Lane) markBusy(b *batch) {
	for _, req := range b.requests {
		l.busyKeys[req.Op.Key] = true
	}
}

// finishBatch delivers a batch's replies. If err is non-nil, the connection
// has failed, and requests that can be resent are saved for the next connection.
func (l *Lane) finishBatch(b *batch, err error) {
	now := l.Clock.Now()
	at := l.sinceStart(now)
	l.mu.Lock()
	latency := now.Lower(b.sentAt)
	l.latency.Store(int64(latency))
	l.distance.observe(latency, len(b.requests))
	l.window.observe(latency, b.load)
	if latency > l.RejectAfter {
		l.dropAt = 0 // the queued requests have waited for a hung node, which may now catch up
	}
	l.batches = slices.DeleteFunc(l.batches, func(other *batch) bool { return other == b })
	l.requestsInFlight -= len(b.requests)
	if b.extra {
		l.extraBatches--
	}
	if err == nil {
		l.hasCompletedBatch, l.repliedAt = true, at
	}
	completed := b.requests[:0]
	for i, req := range b.requests {
		delete(l.busyKeys, req.Op.Key)
		reply := &b.ops[i].Reply
		if reply.Vote == quorum.Pending {
			*reply = node.Reply{Vote: quorum.Unknown, Err: err}
		}
		if err != nil && req.shouldResend(reply, err) {
			req.firstHadNoEffect = reply.Nothing
			l.unanswered = append(l.unanswered, req)
		} else {
			l.finishRequest(req, reply, err != nil, at)
			completed = append(completed, req)
		}
	}
	l.wakeExtraSender()
	hasWork := l.closing || l.hasWork()
	l.mu.Unlock()
	deliverReplies(completed, nil, now)
	b.reset()
	if hasWork {
		l.wakeUp() // this batch may have blocked other requests or shutdown
	}
}

// finishRequest records the final reply to req and schedules any cleanup. connFailed indicates that
// the connection failed before all replies arrived. l.mu must be held.
func (l *Lane) finishRequest(req *Request, reply *node.Reply, connFailed bool, at time.Duration) {
	req.state = answered
	cutOff := connFailed && reply.Vote == quorum.Unknown
	rejected := req.firstHadNoEffect || reply.Nothing
	if req.Op.Kind == node.OpAcquire && rejected && !req.resent { // it cannot run later, and needs no release
		cutOff, reply.Nothing = false, true
	}
	if req.resent && !req.firstHadNoEffect {
		adjustResentReply(req.Op, reply)
	}
	req.reply = stableReply(reply)
	ts := req.TokenState
	if ts == nil {
		return
	}
	ts.recordReply(req.Op, reply, cutOff, at)
	if reply.Vote == quorum.Granted && req.Op.Kind != node.OpRelease {
		ts.confirmed = l.connStatus.server
	}
	switch {
	case req.cleanup:
		l.handleCleanupReply(ts, reply.Vote, at)
	case req.Op.Kind == node.OpRelease && reply.Vote == quorum.Unknown, req == ts.acquire && ts.releaseOnReply:
		l.scheduleCleanup(ts, at)
	}
}
