package txguard

import "sync"

// A commitQueue holds the functions of pgstore.AfterCommit until run is called after the commit.
type commitQueue struct {
	mu      sync.Mutex // guards the fields below
	pending []func()   // functions not yet called, in order
	drained bool       // run has returned, so add calls its function at once
}

// add queues f, or calls it if run has already returned.
func (q *commitQueue) add(f func()) {
	q.mu.Lock()
	if q.drained {
		q.mu.Unlock()
		f()
		return
	}
	q.pending = append(q.pending, f)
	q.mu.Unlock()
}

// run calls the functions in order, including those that are added meanwhile.
func (q *commitQueue) run() {
	for f := q.next(); f != nil; f = q.next() {
		f()
	}
}

// next removes and returns the first function. If there is none, it marks q as drained.
func (q *commitQueue) next() func() {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.pending) == 0 {
		q.drained = true
		return nil
	}
	f := q.pending[0]
	q.pending = q.pending[1:]
	return f
}
