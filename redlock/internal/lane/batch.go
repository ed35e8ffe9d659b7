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
	calls  []*Call
	ops    []node.Op // copies of the calls' operations, which receive the replies
	sent   []*node.Op
	sentAt clock.Instant
	load   int // number of calls in all outstanding batches at sentAt

	overlaps bool // serve may build further batches while this one is outstanding
	follows  bool // the batch is a follower: it is sent because earlier ones are late
	nudges   bool // it is a follower without calls; see Nudge
}

// batchPool holds empty batches, so that their buffers are reused.
var batchPool = sync.Pool{New: func() any { return new(batch) }}

// prepare copies the calls' operations and returns the copies for Conn.Send.
func (b *batch) prepare() []*node.Op {
	for _, c := range b.calls {
		b.ops = append(b.ops, *c.Op)
	}
	for i := range b.ops {
		b.sent = append(b.sent, &b.ops[i])
	}
	return b.sent
}

func (b *batch) reset() {
	clear(b.calls)
	clear(b.ops)
	b.calls, b.ops, b.sent = b.calls[:0], b.ops[:0], b.sent[:0]
	b.follows, b.nudges = false, false
}

// hasWork reports whether calls or cleanup releases are waiting to be sent. l.mu must be held.
func (l *Lane) hasWork() bool { return len(l.queue) > l.withdrawn || len(l.cleanup) > 0 }

// isQuiet reports whether no batch is outstanding.
func (l *Lane) isQuiet() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return !l.inFlight()
}

// inFlight reports whether a batch is outstanding. l.mu must be held.
func (l *Lane) inFlight() bool { return len(l.batches) > 0 }

// oldestBatchAge returns the age of the oldest outstanding batch, or 0 if
// there is none. l.mu must be held.
func (l *Lane) oldestBatchAge(now clock.Instant) time.Duration {
	if !l.inFlight() {
		return 0
	}
	return now.Lower(l.batches[0].sentAt)
}

// fillBatch builds the next batch in f from the cleanup releases that are
// due, followed by the queued calls that fit. A follower may become a nudge instead.
func (l *Lane) fillBatch(conn node.Conn, b *batch) {
	conn.Gather()
	now := l.Clock.Now()
	at := l.sinceStart(now)

	l.mu.Lock()
	defer l.mu.Unlock()
	room := l.room()
	if b.follows {
		room = l.followerRoom(now)
		if room == 0 {
			return
		}
		l.markBusy(l.batches[len(l.batches)-1]) // it may have been sent alone
		if l.isUnexpectedlyLate(now) {
			b.nudges = true
			l.beginBatch(b, now)
			return
		}
	}
	l.builder.reset(l.busyKeys)
	l.filling = l.fillCleanup(l.filling[:0], room, at)
	clear(l.backlog)
	rest := l.queue[:0]
	for i, c := range l.queue {
		if len(l.filling) == room {
			rest = append(rest, l.queue[i:]...)
			break
		}
		switch {
		case c.state == unsent:
			l.withdrawn--
		case c.state == sent && c.noResend: // queued for resending, but abandoned since
			l.finishCall(c, &node.Reply{Vote: quorum.Unknown, Err: errGivenUp}, true, at)
		case c.state == queued && l.waiters.isNeedless(c.Op):
			c.state = unsent
			l.waiters.forget(c.Op)
		case !l.builder.fits(c.Op):
			rest = append(rest, c)
			if c.Op.Kind == node.OpAcquire && !c.Op.Shared {
				l.backlog[c.Op.Key]++
			}
		default:
			c.state = sent
			l.waiters.forget(c.Op)
			if c.Grant != nil {
				c.Grant.recordSend(c.Op, l.link, at)
			}
			l.filling = append(l.filling, c)
		}
	}
	clear(l.queue[len(rest):])
	l.queue = rest
	l.shedLoad(now)
	b.calls = l.builder.appendInOrder(b.calls[:0], l.filling)
	clear(l.filling)
	if len(b.calls) > 0 {
		l.callsInFlight += len(b.calls)
		l.beginBatch(b, now)
	}
}

// beginBatch marks f as outstanding, and wakes the goroutines that watch for a late reply.
// l.mu must be held.
func (l *Lane) beginBatch(b *batch, now clock.Instant) {
	b.sentAt, b.load = now, l.callsInFlight
	b.overlaps = l.distance.far || b.follows
	if b.overlaps { // otherwise its keys matter only if it gets a follower
		l.markBusy(b)
	}
	if b.follows {
		l.followers++
	}
	l.batches = append(l.batches, b)
	if l.unwatched {
		l.unwatched = false
		l.wakeStallWatcher()
	}
	l.wakeFollower()
}

// markBusy keeps the keys of f out of other batches until f has ended. l.mu must be held.
func (l *Lane) markBusy(b *batch) {
	for _, c := range b.calls {
		l.busyKeys[c.Op.Key] = true
	}
}

// finishBatch delivers a batch's replies. If err is non-nil, the connection
// has failed, and calls that can be resent are saved for the next connection.
func (l *Lane) finishBatch(b *batch, err error) {
	now := l.Clock.Now()
	at := l.sinceStart(now)
	l.mu.Lock()
	latency := now.Lower(b.sentAt)
	l.latency.Store(int64(latency))
	l.distance.observe(latency, len(b.calls))
	l.window.observe(latency, b.load)
	if latency > l.Stall {
		l.dropAt = 0 // the queued calls have waited for a hung node, which may now catch up
	}
	l.batches = slices.DeleteFunc(l.batches, func(other *batch) bool { return other == b })
	l.callsInFlight -= len(b.calls)
	if b.follows {
		l.followers--
	}
	if err == nil {
		l.served, l.repliedAt = true, at
	}
	completed := b.calls[:0]
	for i, c := range b.calls {
		delete(l.busyKeys, c.Op.Key)
		reply := &b.ops[i].Reply
		if reply.Vote == quorum.Pending {
			*reply = node.Reply{Vote: quorum.Unknown, Err: err}
		}
		if err != nil && c.shouldResend(reply, err) {
			c.firstHadNoEffect = reply.Nothing
			l.unanswered = append(l.unanswered, c)
		} else {
			l.finishCall(c, reply, err != nil, at)
			completed = append(completed, c)
		}
	}
	l.wakeFollower()
	hasWork := l.closing || l.hasWork()
	l.mu.Unlock()
	deliverReplies(completed, nil, now)
	b.reset()
	if hasWork {
		l.wakeUp() // this batch may have blocked other calls or shutdown
	}
}

// finishCall records the final reply to c and schedules any cleanup. connFailed
// indicates that the connection failed before all replies arrived. l.mu must be
// held.
func (l *Lane) finishCall(c *Call, reply *node.Reply, connFailed bool, at time.Duration) {
	c.state = answered
	cutOff := connFailed && reply.Vote == quorum.Unknown
	rejected := c.firstHadNoEffect || reply.Nothing
	if c.Op.Kind == node.OpAcquire && rejected && !c.resent { // it cannot run later, and needs no release
		cutOff, reply.Nothing = false, true
	}
	if c.resent && !c.firstHadNoEffect {
		adjustResentReply(c.Op, reply)
	}
	c.reply = stableReply(reply)
	g := c.Grant
	if g == nil {
		return
	}
	g.recordReply(c.Op, reply, cutOff, at)
	if reply.Vote == quorum.Granted && c.Op.Kind != node.OpRelease {
		g.confirmed = l.link.server
	}
	switch {
	case c.cleanup:
		l.handleCleanupReply(g, reply.Vote, at)
	case c.Op.Kind == node.OpRelease && reply.Vote == quorum.Unknown, c == g.acquire && g.unwanted:
		l.scheduleCleanup(g, at)
	}
}
