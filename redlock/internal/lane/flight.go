package lane

import (
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// MaxFlight is how many operations go to a node in one flight. On a slow link it
// bounds how many leases can be kept alive: a node does so many per round trip.
const MaxFlight = 512

// A flight has two halves, and each carries its operations in the order of their
// kinds, whatever the order they were queued in. The second begins with the first
// acquire of a key that the first releases: who waits in line for a key is sent for
// together with the release before. So that a key's operations never overtake each
// other, a flight does not take
//   - anything else for a key after that key's release or swap, which it would overtake, nor
//   - a second acquire of a key, of which one at most may be granted.
//
// The other orders are safe: a release queued after its acquire still comes
// after it, and an extend never creates a key.
//
// Nor does it take anything for a key that a flight under way has. What that
// flight must be sent again for would otherwise come after what was queued behind it.
//
// What is not taken waits for a later flight, and all that is queued behind it for its
// key waits with it. Other keys do not: else one that many want would hold up them all.

// flightBuilder finds what fits into a flight, and its halves.
type flightBuilder struct {
	seen map[string]keyState // keys that have been acquired or released, or are in flights under way
	n    int                 // how many operations have joined the flight
	half int                 // how many of them are the first half, 0 as long as there is no second
}

// passage is what a flight does to a key.
type keyState uint8

const (
	untouched keyState = iota
	freed              // by the first half, which does not acquire it
	acquired           // and not released since
	finished           // nothing more fits
)

// fits reports whether op may join the flight that the operations before it
// have joined. If not, nothing that comes after it for its key may.
func (c *flightBuilder) fits(op *node.Op) bool {
	was := c.seen[op.Key]
	next := was
	switch {
	case was == finished:
		return false
	case op.Kind == node.OpAcquire && was != acquired:
		if was == freed && c.half == 0 {
			c.half = c.n
		}
		next = acquired
	case op.Kind == node.OpAcquire || was == freed:
		c.seen[op.Key] = finished
		return false
	case op.Kind == node.OpRelease && was == untouched && c.half == 0:
		next = freed
	case op.Kind == node.OpRelease, op.Kind == node.OpSwap:
		next = finished
	}
	if next != was {
		c.seen[op.Key] = next
	}
	c.n++
	return true
}

// reset begins a flight, while those are under way.
func (c *flightBuilder) reset(flights []flight) {
	if c.seen == nil {
		c.seen = make(map[string]keyState)
	}
	clear(c.seen)
	c.n, c.half = 0, 0
	for i := range flights {
		if flights[i].sentAt.IsZero() {
			continue
		}
		for _, other := range flights[i].calls {
			c.seen[other.Op.Key] = finished
		}
	}
}

// appendInOrder appends the calls that fitted to dst, as the flight is to carry them: each half
// in the order of its kinds, each kind in the order of queueing.
func (c *flightBuilder) appendInOrder(dst, calls []*Call) []*Call {
	for _, half := range [2][]*Call{calls[:c.half], calls[c.half:]} {
		for kind := node.OpAcquire; kind <= node.OpSwap && len(half) > 0; kind++ {
			for _, c := range half {
				if c.Op.Kind == kind {
					dst = append(dst, c)
				}
			}
		}
	}
	return dst
}

// flight is what goes to a node at once.
type flight struct {
	calls  []*Call
	ops    []node.Op // theirs, with the replies to them
	sent   []*node.Op
	sentAt clock.Instant // zero if it is not under way
}

// prepare returns what the node is to do.
func (f *flight) prepare() []*node.Op {
	for _, c := range f.calls {
		f.ops = append(f.ops, *c.Op)
	}
	for i := range f.ops {
		f.sent = append(f.sent, &f.ops[i])
	}
	return f.sent
}

func (f *flight) reset() {
	clear(f.calls)
	clear(f.ops)
	f.calls, f.ops, f.sent = f.calls[:0], f.ops[:0], f.sent[:0]
}

// Nearby a node has one flight at a time: each is as deep as can be then, and a wait for
// the one before it is short. Of a node that is far, several are under way, or an
// operation would wait half a round trip before it is sent.
//
// It is far when it took long to answer a first question, and no flight has been fast
// since. Where the machine is busy, deep flights take time nearby too: a server needs 2.5
// to 5 µs for a script call, and twice that is allowed for each operation.
const (
	MaxFlights = 4
	farLatency = 500 * time.Microsecond
	timePerOp  = 10 * time.Microsecond
)

func (l *Lane) isFar() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.far
}

// maySend reports whether a flight may go out: one at a time, but to a node that is far.
func (l *Lane) maySend() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.far || !l.inFlight()
}

// isQuiet reports whether no flight is under way.
func (l *Lane) isQuiet() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return !l.inFlight()
}

// oldestSendTime is when the first of the flights under way was sent, zero if none is. l.mu is held.
func (l *Lane) oldestSendTime() (oldestSendTime clock.Instant) {
	for i := range l.flights { // not a copy: only sentAt is guarded by l.mu
		if at := l.flights[i].sentAt; !at.IsZero() && (oldestSendTime.IsZero() || oldestSendTime.Lower(at) > 0) {
			oldestSendTime = at
		}
	}
	return oldestSendTime
}

// inFlight reports whether a flight is under way. l.mu is held.
func (l *Lane) inFlight() bool { return !l.oldest.IsZero() }

// oldestFlightAge is how long the oldest flight has been under way, 0 if none is. l.mu is held.
func (l *Lane) oldestFlightAge(now clock.Instant) time.Duration {
	if !l.inFlight() {
		return 0
	}
	return now.Lower(l.oldest)
}

// fillFlight puts the next flight together, into f: the lane's own releases that are due, then
// what is queued, as far as it fits.
func (l *Lane) fillFlight(conn node.Conn, f *flight) {
	conn.Gather()
	now := l.Clock.Now()
	at := l.sinceStart(now)

	l.mu.Lock()
	defer l.mu.Unlock()
	l.builder.reset(l.flights[:])
	l.filling = l.fillCleanup(l.filling[:0], at)
	rest := l.queue[:0]
	for i, c := range l.queue {
		if len(l.filling) == MaxFlight {
			rest = append(rest, l.queue[i:]...)
			break
		}
		switch {
		case c.state == unsent:
			l.dead--
		case c.state == sent && c.over: // on the connection before, and nobody waits for it
			l.finishCall(c, &node.Reply{Vote: quorum.Unknown, Err: errGivenUp}, true, at)
		case !l.builder.fits(c.Op):
			rest = append(rest, c)
		default:
			c.state = sent
			if c.Grant != nil {
				c.Grant.recordSend(c.Op, l.link, at)
			}
			l.filling = append(l.filling, c)
		}
	}
	clear(l.queue[len(rest):])
	l.queue = rest
	f.calls = l.builder.appendInOrder(f.calls[:0], l.filling)
	if len(f.calls) > 0 {
		l.underway += len(f.calls)
		l.beginFlight(f, now)
	}
}

// beginFlight notes that f is under way from now on. l.mu is held.
func (l *Lane) beginFlight(f *flight, now clock.Instant) {
	f.sentAt = now
	l.oldest = l.oldestSendTime()
	if l.unwatched {
		l.unwatched = false
		select {
		case l.begun <- struct{}{}:
		default:
		}
	}
}

// finishFlight takes a flight's answers to whoever asked. err is why the connection has
// ended, if it has: what it has left unanswered is for the next one.
func (l *Lane) finishFlight(f *flight, err error) {
	now := l.Clock.Now()
	at := l.sinceStart(now)
	l.mu.Lock()
	if l.latency = now.Lower(f.sentAt); l.latency < farLatency+time.Duration(len(f.calls))*timePerOp {
		l.far = false
	}
	f.sentAt = clock.Instant{}
	l.oldest = l.oldestSendTime()
	l.underway -= len(f.calls)
	l.served = l.served || err == nil
	ended := f.calls[:0]
	for i, c := range f.calls {
		reply := &f.ops[i].Reply
		if reply.Vote == quorum.Pending {
			*reply = node.Reply{Vote: quorum.Unknown, Err: err}
		}
		if err != nil && c.shouldResend(reply, err) {
			l.unanswered = append(l.unanswered, c)
		} else {
			l.finishCall(c, reply, err != nil, at)
			ended = append(ended, c)
		}
	}
	waiting := l.closing || len(l.queue) > l.dead || len(l.cleanup) > 0
	l.mu.Unlock()
	deliverReplies(ended, nil, now)
	f.reset()
	if waiting {
		l.wakeUp() // what this flight kept from another, or from being done
	}
}

// finishCall takes the last answer to a call. ended: its connection did before it could
// answer all. l.mu is held.
func (l *Lane) finishCall(c *Call, reply *node.Reply, ended bool, at time.Duration) {
	c.state = answered
	cutOff := ended && reply.Vote == quorum.Unknown
	if c.again {
		adjustResentReply(c.Op, reply)
	}
	c.reply = stableReply(reply)
	g := c.Grant
	if g == nil {
		return
	}
	g.recordReply(c.Op, reply, cutOff, at)
	switch {
	case c.cleanup:
		l.handleCleanupReply(g, reply.Vote, at)
	case c.Op.Kind == node.OpRelease && reply.Vote == quorum.Unknown, c == g.acquire && g.unwanted:
		l.scheduleCleanup(g, at)
	}
}
