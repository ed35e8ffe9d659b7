package turn

import "container/list"

// If callers with deadlines arrive faster than they are served, the first in the queue
// has almost no time left. It may have too little to finish an attempt, or to get its
// other keys. In FIFO order, the process would then waste every turn.

// maxWasted is the number of wasted turns after which a queue counts as overloaded.
const maxWasted = 3

// An overload tracks one key's wasted turns: those whose caller had no time to finish an attempt or use
// its lease. While the local queue is overloaded, an oldest caller that gives up passes the turn to the
// newest. The next turn goes to the oldest again, so a patient caller keeps advancing.
type overload struct {
	wasted        int  // turns wasted since the oldest caller last got a lease that it used
	arrived       bool // a caller has been queued since the first wasted turn; if not, the order stays FIFO
	newestHasTurn bool // the current turn went to the newest waiter
	leaseUnused   bool // the holder will release its lease unused, so its turn counts as wasted
}

// chooseSuccessor records that a caller has given up its turn, and moves the next caller to the front
// of waiting. It reports whether that caller inherits the position in the fair queues. It does, unless
// the local queue is overloaded, this turn was wasted and the oldest caller is next: another wasted
// turn would hold up all other processes.
func (o *overload) chooseSuccessor(waiting *list.List, wasted bool) (keepsPosition bool) {
	if wasted {
		o.arrived = o.arrived && o.wasted > 0
		o.wasted++
	}
	overloaded := o.wasted >= maxWasted
	newestIsNext := overloaded && !o.newestHasTurn && o.arrived && waiting.Len() > 0
	o.newestHasTurn = newestIsNext
	if newestIsNext {
		waiting.MoveToFront(waiting.Back())
	}
	return newestIsNext || !overloaded || !wasted
}

// recordLease updates o after a turn that has produced a lease. An unused lease is a wasted turn.
func (o *overload) recordLease(waiting *list.List) {
	switch {
	case o.leaseUnused:
		o.leaseUnused = false
		o.chooseSuccessor(waiting, true)
	case o.newestHasTurn:
		o.newestHasTurn = false
	default:
		o.wasted = 0
	}
}

// MarkUnused records that h, a lease on key, will be released unused, because its caller had no time to
// get its other keys. The turn then counts as wasted.
func (q *Queue) MarkUnused(key string, h Holder) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if e := q.entries[key]; e != nil && e.holder == h {
		e.overload.leaseUnused = true
	}
}
