package turn

import (
	"time"

	"github.com/quorumlock/quorumlock/clock"
)

// A Try is an attempt that bypasses the queue. Callers that arrived before it
// began share its result.
type Try struct {
	Done         chan struct{} // closed when the attempt ends
	CountsAsHeld bool          // the attempt is for an existing lease
	Failure      error         // error for the waiting callers; nil if the result does not apply to them
	Timeout      time.Duration // how long the attempt was allowed to take
}

// Begin starts an attempt on key that bypasses the queue, and reports whether
// it did. If so, the caller must call [Queue.End]. Otherwise, other is the
// attempt or release to wait for, or nil if this process holds the key. resumes
// indicates that the attempt is for an existing lease.
func (q *Queue) Begin(key string, now clock.Instant, resumes bool) (mine bool, other *Try) {
	q.mu.Lock()
	defer q.mu.Unlock()
	e := q.entry(key)
	switch {
	case e.isHeld(now):
		return false, nil
	case !e.tryRunning && e.isAboutToRelease():
		return false, e.awaitRelease()
	case !e.tryRunning:
		// The release of the new lease would prolong a lapsed streak. While a goroutine has the
		// turn, the key is still in demand, and the streak must count toward the next pause.
		unused := e.holder == nil && !e.turnTaken
		if unused && e.streak.hasLapsed(now) {
			e.streak = streak{}
		}
		e.tryRunning, e.countsAsHeld = true, resumes
		return true, nil
	case e.try == nil:
		e.try = &Try{Done: make(chan struct{}), CountsAsHeld: e.countsAsHeld}
	}
	return false, e.try
}

// End finishes the attempt started by [Queue.Begin]. h is the acquired lease,
// or nil. Callers waiting for the attempt receive failure and timeout in their [Try].
func (q *Queue) End(key string, h Holder, failure error, timeout time.Duration) {
	q.mu.Lock()
	defer q.mu.Unlock()
	e := q.entries[key]
	if h != nil {
		e.setHolder(h)
	}
	if e.try != nil {
		e.try.Failure, e.try.Timeout = failure, timeout
		close(e.try.Done)
	}
	e.tryRunning, e.try = false, nil
	q.advance(key, e)
}
