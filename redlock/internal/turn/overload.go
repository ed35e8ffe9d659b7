package turn

import "container/list"

// If callers with deadlines arrive faster than they are served, the first in the queue
// has almost no time left. It may have too little to finish an attempt, or to get its
// other keys. In FIFO order, the process would then waste every turn.

// maxWasted is the number of wasted turns after which a queue counts as overloaded.
const maxWasted = 3

// An overload tracks the wasted turns of one key. While the queue is overloaded, the
// oldest caller passes the turn to the newest if it gives up. The turn after that goes to
// the oldest again, so a patient caller keeps advancing.
type overload struct {
	wasted        int  // turns wasted since a caller was last served in order
	arrived       bool // a caller has entered the queue since the first of them
	newestHasTurn bool // the current turn went to the newest waiter
	leaseUnused   bool // the holder is about to release its lease unused
}

// chooseSuccessor records that a caller has given up its turn, and moves the next one to
// the front of waiting. It reports whether that one is worth the process's place in the
// nodes' queues, where a turn that is wasted holds up all other processes.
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

// recordLease records the end of a turn that has produced a lease.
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

// MarkUnused records that h, a lease on key, will be released unused, because its caller had
// no time to get other keys.
func (q *Queue) MarkUnused(key string, h Holder) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if e := q.entries[key]; e != nil && e.holder == h {
		e.overload.leaseUnused = true
	}
}
