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
	woken chan struct{} // capacity 1

	// What follows belongs to the waiters.
	due          time.Duration
	wakeOnClose  bool // it waits only as long as the Locker is open
	before, next *waiter
}

func (w *waiter) wake() {
	select {
	case w.woken <- struct{}{}:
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
	s.unused.New = func() any { return &waiter{woken: make(chan struct{}, 1)} }
	return s
}

// add has w told at due at the latest.
func (s *waiters) add(w *waiter, due time.Duration, wakeOnClose bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	before := s.ring.before
	for before != &s.ring && before.due > due { // hardly ever: most have one NodeTimeout
		before = before.before
	}
	*w = waiter{woken: w.woken, due: due, wakeOnClose: wakeOnClose, before: before, next: before.next}
	w.before.next, w.next.before = w, w
	if wakeOnClose && s.closing {
		w.wake()
	}
	if s.next == 0 || due < s.next {
		s.next = due
		select {
		case s.wake <- struct{}{}:
		default:
		}
	}
}

// remove has w not be told any more.
func (s *waiters) remove(w *waiter) {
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
		if w.wakeOnClose {
			w.wake()
		}
	}
}

// run tells those whose time is over, until stop is closed. The Locker waits for it.
func (s *waiters) run(stop <-chan struct{}) {
	timer := s.clock.NewTimer(time.Hour)
	defer timer.Stop()
	for {
		var fired <-chan time.Time // with nobody to wake it sleeps until somebody comes
		if left := s.wakeDue(s.clock.Now().Lower(s.born)); left > 0 {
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

// wakeDue tells those whose time is over, and returns how long the next one has; 0 if there
// is none.
func (s *waiters) wakeDue(at time.Duration) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	w := s.ring.next
	for ; w != &s.ring && w.due <= at; w = w.next {
		w.wake()
	}
	if s.next = w.due; w == &s.ring {
		return 0
	}
	return w.due - at
}

// awaitRound waits for r to be decided, until limit has passed since it began at most, and only
// as long as ctx is not done and the Locker is open.
func (l *Locker) awaitRound(ctx context.Context, r *round, limit time.Duration) {
	l.awaitRoundOrStop(r, limit, true, ctx.Done(), nil)
}

// awaitRoundOrStop is like awaitRound, but returns early if done or stop is closed
// or, with wakeOnClose, if the Locker is.
func (l *Locker) awaitRoundOrStop(r *round, limit time.Duration, wakeOnClose bool, done, stop <-chan struct{}) {
	w := l.waiters.unused.Get().(*waiter)
	defer l.waiters.unused.Put(w)
	if !r.setWaiter(w.woken) {
		return
	}
	l.waiters.add(w, r.start.Lower(l.waiters.born)+r.ahead+limit, wakeOnClose)
	if done == nil && stop == nil { // as nearly always, and for half the price
		<-w.woken
	} else {
		select {
		case <-w.woken:
		case <-done:
		case <-stop:
		}
	}
	l.waiters.remove(w)
	r.setWaiter(nil)
	select {
	case <-w.woken: // it was told once more, at the same moment
	default:
	}
}

// sleep waits for d, or returns why not.
func (l *Locker) sleep(ctx context.Context, d time.Duration) error {
	if ctx.Err() != nil {
		return contextError(ctx)
	}
	timer := l.clock.NewTimer(max(d, 0))
	defer timer.Stop()
	select {
	case <-timer.C():
		return nil
	case <-l.closing:
		return ErrClosed
	case <-ctx.Done():
		return contextError(ctx)
	}
}

// yield pauses for d so that other processes can acquire a key. It uses at most
// half of ctx's remaining time, so the caller can still get a key that is free.
func (l *Locker) yield(ctx context.Context, d time.Duration) error {
	if deadline, ok := ctx.Deadline(); ok {
		d = min(d, time.Until(deadline)/2)
	}
	return l.sleep(ctx, d)
}

// awaitSignal waits for c to be closed, or returns why not.
func (l *Locker) awaitSignal(ctx context.Context, c <-chan struct{}) error {
	if ctx.Err() != nil {
		return contextError(ctx)
	}
	select {
	case <-c:
		return nil
	case <-ctx.Done():
		return contextError(ctx)
	case <-l.closing:
		return ErrClosed
	}
}
