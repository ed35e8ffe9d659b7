package round

import (
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/redlock/internal/wakeup"
)

// A sleeper is the deadline and wake-up channel of a goroutine that waits for a round. Sleepers are
// pooled, because they would otherwise be a large part of a round's allocations.
type sleeper struct {
	woken chan struct{} // capacity 1; signaled at the round's goal, the deadline or an interrupt

	// The fields below are guarded by timeouts.mu.
	due           time.Duration // the deadline, relative to timeouts.epoch
	interruptible bool          // timeouts.interrupt wakes this sleeper too
	prev, next    *sleeper      // neighbors in timeouts.ring
}

// wake ends the wait of w's goroutine. It does not block.
func (w *sleeper) wake() { wakeup.Signal(w.woken) }

// timeouts wakes the goroutines that wait for rounds at their deadlines. They share one timer, set to
// the earliest deadline, because most finish long before it fires.
type timeouts struct {
	clock    clock.Clock   // source of time and of the shared timer
	epoch    clock.Instant // the time from which deadlines are measured
	wake     chan struct{} // capacity 1; tells run that the earliest deadline has changed
	sleepers sync.Pool     // idle *sleeper values, for reuse

	interrupted chan struct{} // closed by interrupt, to end waits for a staged round's first node

	mu      sync.Mutex    // guards the fields below and the sleepers in ring
	ring    sleeper       // sentinel of the circular list of registered sleepers, sorted by deadline
	next    time.Duration // when the timer fires, relative to epoch; zero if idle
	closing bool          // interrupt has been called, so new interruptible sleepers are woken at once
}

func newTimeouts(c clock.Clock) *timeouts {
	s := &timeouts{clock: c, epoch: c.Now(), wake: make(chan struct{}, 1), interrupted: make(chan struct{})}
	s.ring.prev, s.ring.next = &s.ring, &s.ring
	s.sleepers.New = func() any { return &sleeper{woken: make(chan struct{}, 1)} }
	return s
}

// add registers w to be woken no later than due, which is relative to s.epoch.
func (s *timeouts) add(w *sleeper, due time.Duration, interruptible bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	before := s.ring.prev
	for before != &s.ring && before.due > due { // rare, because most calls have the same timeout
		before = before.prev
	}
	*w = sleeper{woken: w.woken, due: due, interruptible: interruptible, prev: before, next: before.next}
	w.prev.next, w.next.prev = w, w
	if interruptible && s.closing {
		w.wake()
	}
	if s.next == 0 || due < s.next {
		s.next = due
		wakeup.Signal(s.wake)
	}
}

// remove unregisters w.
func (s *timeouts) remove(w *sleeper) {
	s.mu.Lock()
	defer s.mu.Unlock()
	w.prev.next, w.next.prev = w.next, w.prev
	w.prev, w.next = nil, nil
}

// interrupt wakes all current and future sleepers that have interruptible set.
func (s *timeouts) interrupt() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closing = true
	close(s.interrupted)
	for w := s.ring.next; w != &s.ring; w = w.next {
		if w.interruptible {
			w.wake()
		}
	}
}

// run wakes sleepers at their deadlines until stop is closed.
func (s *timeouts) run(stop <-chan struct{}) {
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

// wakeDue wakes the sleepers that are due at time at, which is relative to s.epoch. It returns the time
// until the next deadline, or zero if there is none.
func (s *timeouts) wakeDue(at time.Duration) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	w := s.ring.next
	for ; w != &s.ring && w.due <= at; w = w.next {
		w.wake()
	}
	s.next = w.due // zero if w is the sentinel
	if w == &s.ring {
		return 0
	}
	return w.due - at
}
