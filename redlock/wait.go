package redlock

import (
	"context"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/clock"
)

// A waiter wakes a call that is waiting for a round. Waiters are pooled,
// because they would otherwise be a large part of a round's allocations.
type waiter struct {
	woken chan struct{} // capacity 1

	// The fields below are guarded by waiters.mu.
	due         time.Duration
	wakeOnClose bool // also wake the call when the Locker starts closing
	prev, next  *waiter
}

func (w *waiter) wake() {
	select {
	case w.woken <- struct{}{}:
	default: // already signaled
	}
}

// waiters times out the calls that are waiting for rounds. They share one
// timer, set to the earliest deadline, because most finish long before it
// fires.
type waiters struct {
	clock  clock.Clock
	epoch  clock.Instant
	wake   chan struct{} // capacity 1
	unused sync.Pool     // of *waiter

	mu      sync.Mutex    // guards the fields below and the waiters in ring
	ring    waiter        // sentinel of a circular list sorted by deadline
	next    time.Duration // when the timer fires, relative to epoch; zero if idle
	closing bool
}

func newWaiters(c clock.Clock) *waiters {
	s := &waiters{clock: c, epoch: c.Now(), wake: make(chan struct{}, 1)}
	s.ring.prev, s.ring.next = &s.ring, &s.ring
	s.unused.New = func() any { return &waiter{woken: make(chan struct{}, 1)} }
	return s
}

// add registers w to be woken no later than due, which is relative to s.epoch.
func (s *waiters) add(w *waiter, due time.Duration, wakeOnClose bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	before := s.ring.prev
	for before != &s.ring && before.due > due { // rare, because most calls have the same timeout
		before = before.prev
	}
	*w = waiter{woken: w.woken, due: due, wakeOnClose: wakeOnClose, prev: before, next: before.next}
	w.prev.next, w.next.prev = w, w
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

// remove unregisters w.
func (s *waiters) remove(w *waiter) {
	s.mu.Lock()
	defer s.mu.Unlock()
	w.prev.next, w.next.prev = w.next, w.prev
	w.prev, w.next = nil, nil
}

// close wakes all current and future waiters that have wakeOnClose set.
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

// run wakes waiters at their deadlines until stop is closed. Close waits for
// it.
func (s *waiters) run(stop <-chan struct{}) {
	timer := s.clock.NewTimer(time.Hour)
	defer timer.Stop()
	for {
		var fired <-chan time.Time // nil while there is no deadline
		if left := s.wakeDue(s.clock.Now().Lower(s.epoch)); left > 0 {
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

// wakeDue wakes the waiters whose deadlines have passed. It returns the time
// until the next deadline, or zero if there is none.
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

// awaitRound waits until r reaches its goal, limit has passed since r started,
// ctx is done, or the Locker starts closing.
func (l *Locker) awaitRound(ctx context.Context, r *round, limit time.Duration) {
	l.awaitRoundOrStop(r, limit, true, ctx.Done(), nil)
}

// awaitRoundOrStop is like awaitRound, but returns early if done or stop is
// closed. Closing the Locker ends the wait only if wakeOnClose is set.
func (l *Locker) awaitRoundOrStop(r *round, limit time.Duration, wakeOnClose bool, done, stop <-chan struct{}) {
	w := l.waiters.unused.Get().(*waiter)
	defer l.waiters.unused.Put(w)
	if !r.setWaiter(w.woken) {
		return
	}
	l.waiters.add(w, r.start.Lower(l.waiters.epoch)+r.probeTime+limit, wakeOnClose)
	if done == nil && stop == nil { // common case; a receive costs half as much as a select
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
	case <-w.woken: // drain a concurrent signal before w is reused
	default:
	}
}

// sleep waits for d. It returns an error if ctx is done or the Locker is closed
// first.
func (l *Locker) sleep(ctx context.Context, d time.Duration) error {
	if err := l.interruption(ctx); err != nil || d <= 0 {
		return err
	}
	timer := l.clock.NewTimer(d)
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

// interruption returns an error if ctx is done or the Locker is closing.
func (l *Locker) interruption(ctx context.Context) error {
	switch {
	case ctx.Err() != nil:
		return contextError(ctx)
	case l.isClosing():
		return ErrClosed
	}
	return nil
}

// yield pauses for d so that other processes can acquire a key. It uses at most
// half of ctx's remaining time, so the caller can still get a key that is free.
func (l *Locker) yield(ctx context.Context, d time.Duration) error {
	if deadline, ok := ctx.Deadline(); ok {
		d = min(d, time.Until(deadline)/2)
	}
	return l.sleep(ctx, d)
}

// awaitSignal waits for c to be closed. It returns an error if ctx is done or
// the Locker is closed first.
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
