package redlock

import (
	"context"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/clock"
)

// waiter is what wakes a call that waits for nodes. It is used by one after another,
// since a round needs little memory otherwise.
type waiter struct {
	told chan struct{} // capacity 1

	// What follows belongs to the waiters.
	due          time.Duration
	opens        bool // it waits only as long as the Locker is open
	before, next *waiter
}

func (w *waiter) tell() {
	select {
	case w.told <- struct{}{}:
	default: // it is told already
	}
}

// waiters are the calls that wait for nodes. One timer serves them all: it is set for the
// first whose time will be over, and most have gone by then.
type waiters struct {
	clock  clock.Clock
	born   clock.Instant
	wake   chan struct{} // capacity 1
	unused sync.Pool     // of *waiter

	mu      sync.Mutex    // guards what follows, and what is said of them in each waiter
	ring    waiter        // all of them, by when they are due, behind one that stands for none
	next    time.Duration // when it looks for those whose time is over; 0 if nobody waits
	closing bool
}

func newWaiters(c clock.Clock) *waiters {
	s := &waiters{clock: c, born: c.Now(), wake: make(chan struct{}, 1)}
	s.ring.before, s.ring.next = &s.ring, &s.ring
	s.unused.New = func() any { return &waiter{told: make(chan struct{}, 1)} }
	return s
}

// enter has w told at due at the latest.
func (s *waiters) enter(w *waiter, due time.Duration, opens bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	before := s.ring.before
	for before != &s.ring && before.due > due { // hardly ever: most have one NodeTimeout
		before = before.before
	}
	*w = waiter{told: w.told, due: due, opens: opens, before: before, next: before.next}
	w.before.next, w.next.before = w, w
	if opens && s.closing {
		w.tell()
	}
	if s.next == 0 || due < s.next {
		s.next = due
		select {
		case s.wake <- struct{}{}:
		default:
		}
	}
}

// leave has w not be told any more.
func (s *waiters) leave(w *waiter) {
	s.mu.Lock()
	defer s.mu.Unlock()
	w.before.next, w.next.before = w.next, w.before
	w.before, w.next = nil, nil
}

// close tells those who wait only as long as the Locker is open.
func (s *waiters) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closing = true
	for w := s.ring.next; w != &s.ring; w = w.next {
		if w.opens {
			w.tell()
		}
	}
}

// run tells those whose time is over, until stop is closed. The Locker waits for it.
func (s *waiters) run(stop <-chan struct{}) {
	timer := s.clock.NewTimer(time.Hour)
	defer timer.Stop()
	for {
		var fired <-chan time.Time // with nobody to wake it sleeps until somebody comes
		if left := s.look(s.clock.Now().Lower(s.born)); left > 0 {
			timer.Reset(left)
			fired = timer.C()
		}
		select {
		case <-fired:
		case <-s.wake:
		case <-stop:
			return
		}
	}
}

// look tells those whose time is over, and returns how long the next one has; 0 if there
// is none.
func (s *waiters) look(at time.Duration) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	w := s.ring.next
	for ; w != &s.ring && w.due <= at; w = w.next {
		w.tell()
	}
	if s.next = w.due; w == &s.ring {
		return 0
	}
	return w.due - at
}

// wait waits for r to be decided, until limit has passed since it began at most, and only
// as long as ctx is not done and the Locker is open.
func (l *Locker) wait(ctx context.Context, r *round, limit time.Duration) {
	l.waitWhile(r, limit, true, ctx.Done(), nil)
}

// waitWhile is wait that ends with one of the channels; opens: and with the Locker's closing.
func (l *Locker) waitWhile(r *round, limit time.Duration, opens bool, done, stop <-chan struct{}) {
	w := l.waiters.unused.Get().(*waiter)
	defer l.waiters.unused.Put(w)
	if !r.tell(w.told) {
		return
	}
	l.waiters.enter(w, r.start.Lower(l.waiters.born)+r.ahead+limit, opens)
	if done == nil && stop == nil { // as nearly always, and for half the price
		<-w.told
	} else {
		select {
		case <-w.told:
		case <-done:
		case <-stop:
		}
	}
	l.waiters.leave(w)
	r.tell(nil)
	select {
	case <-w.told: // it was told once more, at the same moment
	default:
	}
}

// pause waits for d, or returns why not.
func (l *Locker) pause(ctx context.Context, d time.Duration) error {
	if ctx.Err() != nil {
		return ended(ctx)
	}
	timer := l.clock.NewTimer(max(d, 0))
	defer timer.Stop()
	select {
	case <-timer.C():
		return nil
	case <-l.closing:
		return ErrClosed
	case <-ctx.Done():
		return ended(ctx)
	}
}

// yield pauses for d so that other processes can acquire a key. It uses at most
// half of ctx's remaining time, so the caller can still get a key that is free.
func (l *Locker) yield(ctx context.Context, d time.Duration) error {
	if deadline, ok := ctx.Deadline(); ok {
		d = min(d, time.Until(deadline)/2)
	}
	return l.pause(ctx, d)
}

// await waits for c to be closed, or returns why not.
func (l *Locker) await(ctx context.Context, c <-chan struct{}) error {
	if ctx.Err() != nil {
		return ended(ctx)
	}
	select {
	case <-c:
		return nil
	case <-ctx.Done():
		return ended(ctx)
	case <-l.closing:
		return ErrClosed
	}
}
