// Package lane is the one way to a node.
//
// All operations of a Locker on a node go through its [Lane], in flights on one connection. It
// promises that they are carried out in the order in which they came, as far as that matters,
// and that nothing stays behind: what an attempt or a lease may have left is released as soon
// as the node can be reached, never before its own acquire, and until it has surely gone. A
// [Grant] is what the node may have of one token.
//
// A lane knows no votes and no other node: others decide whom it serves, and what an answer
// counts for. It knows no Redis either, but the contract in package node.
//
// Lane.mu may be taken while mutexes of other packages are held, and none is taken inside it.
// The flight that is being put together belongs to who holds Lane.sendLock, which comes before mu.
package lane

import (
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/node"
)

var (
	// ErrStalled is why a lane takes no work although it is connected.
	ErrStalled = errors.New("has not answered for a while, and is sent nothing more until it does")
	// ErrTakenBack is why a release is not sent: its acquire was still queued.
	ErrTakenBack = errors.New("its acquire was taken back")

	errNeverHeld = errors.New("it never held the key")
	errGivenUp   = errors.New("no answer so far")
)

// Lane is the one way to a node. Nobody waits for it: a lane that is not
// connected, or whose flight is overdue, refuses work at once; releases that
// it cannot send then it makes its own.
type Lane struct {
	Config // Late and Stall are guarded by mu
	Node   node.Node
	born   clock.Instant
	wake   chan struct{} // capacity 1: there may be something to do

	mu         sync.Mutex    // guards what follows, all calls, and all grants
	minTimeout time.Duration // by when those with the least patience have given a flight up
	cannotKill bool          // the node kills no connection, so what one leaves unanswered is not sent again
	queue      []*Call
	dead       int // calls in the queue that are not to be sent
	state      state
	reason     error // why it takes no work
	flights    [MaxFlights]flight
	oldest     clock.Instant // when the first of those under way was sent, zero if none is
	underway   int           // how many calls are
	far        bool          // several flights may be, since the node is far
	latency    time.Duration // of the last flight, or else of the handshake
	cleanup    []*Grant
	link       *link  // the last connection
	closing    bool   // nothing new will come
	hangUp     func() // cuts the connection, the attempt to make one, or the pause before it

	since      clock.Instant // when the state began
	served     bool          // the connection has answered a flight
	shortLived bool          // the one before had not, and did not last either
	unanswered []*Call       // when the connection ended; the next one decides what becomes of them
	unwatched  bool          // the watch sleeps until a flight is sent

	forgotten    int // keys given up while their acquires may still lie unread
	forgottenTTL time.Duration

	begun chan struct{} // capacity 1: wakes the watch

	before    node.Peer // whom the last connection reached; this and the next belong to the lane's goroutine
	successor node.Conn // made while an answer was overdue; the next connection

	sendLock chan struct{} // capacity 1: held while a flight is put together, and guards what follows
	builder  flightBuilder
	filling  []*Call
}

// Config is what a lane is made with.
type Config struct {
	Clock clock.Clock
	Drift clock.Drift
	Late  time.Duration // a flight older than this has been given up by those it was for
	Stall time.Duration // a flight older than this has the lane refuse work
	Limit time.Duration // a flight older than this ends the connection

	Admit   func(node.Peer, clock.Instant) error // says why who has been reached is sent nothing
	Changed func(up bool, why error)             // told of connections, of the first failure to make one, and of a node that is not admitted
}

type state uint8

const (
	connecting state = iota // for the first time: the queue waits for it
	down                    // no work is taken
	working
	reconnecting // the connection has ended, and the queue waits for the next one
)

// New returns a lane that does nothing until it is Run.
func New(n node.Node, c Config) *Lane {
	return &Lane{
		Config:     c,
		Node:       n,
		born:       c.Clock.Now(),
		minTimeout: c.Late,
		wake:       make(chan struct{}, 1),
		begun:      make(chan struct{}, 1),
		sendLock:   make(chan struct{}, 1),
		link:       &link{server: &server{}}, // on which nothing was sent
	}
}

// Expect makes the lane bear with a node that takes up to nodeTimeout to answer.
func (l *Lane) Expect(nodeTimeout time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.Late, l.minTimeout = max(l.Late, nodeTimeout), min(l.minTimeout, nodeTimeout)
	l.Stall = max(l.Stall, 2*nodeTimeout)
}

// Submit queues a call. If the lane takes no work it returns why, and the call
// will never be sent.
func (l *Lane) Submit(c *Call, now clock.Instant) error {
	l.mu.Lock()
	err := l.rejectReason(now)
	var left []*Call
	g := c.Grant
	if setsToken(c.Op) && g != nil {
		g.acquire = c
	}
	release := c.Op.Kind == node.OpRelease && g != nil
	switch {
	case release && g.state == never && g.acquire.state != queued:
		c.state, err = unsent, errNeverHeld
	case release && l.isLate(now) && l.dequeue(g.acquire):
		c.state, err = unsent, ErrTakenBack
	case err == nil:
		if l.dead > MaxFlight && l.dead > len(l.queue)/2 {
			l.queue = slices.DeleteFunc(l.queue, func(c *Call) bool { return c.state == unsent })
			l.dead = 0
		}
		c.state = queued
		l.queue = append(l.queue, c)
		if release && g.mayOutliveRelease() {
			l.scheduleCleanup(g, l.sinceStart(now)) // once is not enough
		}
	default:
		c.state = unsent
		if release {
			l.scheduleCleanup(g, l.sinceStart(now))
		}
		left = l.rejectQueued(now)
	}
	l.mu.Unlock()
	deliverReplies(left, err, now)
	l.wakeUp()
	return err
}

// Standing is why no work is taken at the moment, or nil.
func (l *Lane) Standing(now clock.Instant) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.rejectReason(now)
}

// Latency returns how long the node took for its most recent reply.
func (l *Lane) Latency() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.latency
}

// WasMet reports whether the node has been connected to, or could not be.
func (l *Lane) WasMet() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.state != connecting
}

// isLate reports whether what is queued now would be sent late. An acquire whose
// release comes before it was sent is then taken back; otherwise both are about to
// be sent, together, and the node's answer to the release is worth more than what
// it costs. l.mu is held.
func (l *Lane) isLate(now clock.Instant) bool {
	return l.state != working || l.oldestFlightAge(now) > l.Late
}

// rejectReason is why no work is taken at the moment, or nil. l.mu is held.
func (l *Lane) rejectReason(now clock.Instant) error {
	switch {
	case l.state == down, l.state == reconnecting && now.Lower(l.since) > l.Stall:
		return l.reason
	case l.oldestFlightAge(now) > l.Stall:
		return ErrStalled
	}
	return nil
}

// rejectQueued empties the queue of a lane that takes no work, so that it does not
// grow while the node is away. l.mu is held.
func (l *Lane) rejectQueued(now clock.Instant) []*Call {
	var left []*Call
	for _, c := range l.queue {
		switch c.state {
		case unsent:
			continue
		case sent: // on the connection before
			l.finishCall(c, &node.Reply{Vote: quorum.Unknown, Err: l.reason}, true, l.sinceStart(now))
		default:
			c.state = unsent
			if c.Op.Kind == node.OpRelease && c.Grant != nil {
				l.scheduleCleanup(c.Grant, l.sinceStart(now))
			}
		}
		left = append(left, c)
	}
	l.queue, l.dead = nil, 0
	return left
}

// Withdraw takes back a call that nobody waits for any more, and reports whether it was
// in time: then it is never sent. A release is not taken back: that nobody waits
// for it any longer does not make it less due.
func (l *Lane) Withdraw(c *Call) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if c.Op.Kind == node.OpRelease {
		return false
	}
	c.over = true
	return l.dequeue(c)
}

// dequeue has a call not be sent, if it has not been yet. l.mu is held.
func (l *Lane) dequeue(c *Call) bool {
	if c.state == queued {
		c.state = unsent // fillFlight skips it
		l.dead++
		if c.Grant != nil && c == c.Grant.acquire {
			c.Grant.state = never
		}
	}
	return c.state == unsent
}

// Restore queues c, which gives a node back a key that it has lost, and reports whether it
// did: not while an acquire from before may still be carried out, which the release of
// c alone would not undo.
func (l *Lane) Restore(c *Call, now clock.Instant) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	g := c.Grant
	if before := g.acquire.state; before == queued || before == sent || g.maySetLater() || l.rejectReason(now) != nil {
		return false
	}
	g.acquire, c.state = c, queued
	l.queue = append(l.queue, c)
	l.wakeUp()
	return true
}

// Leave has nothing more sent that sets a key, which somebody else goes on with. What the
// node has already, or may yet read, is left.
func (l *Lane) Leave(g *Grant) {
	l.mu.Lock()
	defer l.mu.Unlock()
	g.acquire.over = true
	l.dequeue(g.acquire)
}

// Adopt notes that the node may have the key of c, an acquire that another process has sent.
func (l *Lane) Adopt(c *Call, now clock.Instant) {
	l.mu.Lock()
	defer l.mu.Unlock()
	c.state, c.reply = answered, &plainGrant
	*c.Grant = Grant{acquire: c, state: there, ttl: c.Op.TTL, since: l.sinceStart(now)}
}

// wakeUp wakes the lane's goroutine.
func (l *Lane) wakeUp() {
	select {
	case l.wake <- struct{}{}:
	default:
	}
}
