package turn

import "github.com/quorumlock/quorumlock/clock"

// Try is an attempt out of turn. All who came before it was begun share its end.
type Try struct {
	Over    chan struct{} // closed at its end
	Resumes bool          // it is for a lease that there is already
	Failure error         // why nobody else gets the key; nil if it says nothing to others
}

// Begin begins a try, and reports whether it did: not while another is under way, which it
// returns then, nor while a lease of this process holds the key. After true the caller must
// call End. resumes: the try is for a lease that there is already.
func (q *Queue) Begin(key string, now clock.Instant, resumes bool) (mine bool, other *Try) {
	q.mu.Lock()
	defer q.mu.Unlock()
	e := q.entry(key)
	switch {
	case e.isHeld(now):
		return false, nil
	case !e.outOfTurn:
		e.outOfTurn, e.resumes = true, resumes
		return true, nil
	case e.try == nil:
		e.try = &Try{Over: make(chan struct{}), Resumes: e.resumes}
	}
	return false, e.try
}

// End ends the try, which has won the key for h unless that is nil. failure is for those who
// wait for its end.
func (q *Queue) End(key string, h Holder, failure error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	e := q.entries[key]
	if h != nil {
		e.setHolder(h)
	}
	if e.try != nil {
		e.try.Failure = failure
		close(e.try.Over)
	}
	e.outOfTurn, e.try = false, nil
	q.advance(key, e)
}
