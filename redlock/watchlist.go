package redlock

import (
	"container/heap"
	"time"
)

// A watchlist holds a watchdog's leases, ordered by when they are due. It keeps
// counts so that the watchdog need not scan them. watchdog.mu guards it.
type watchlist struct {
	due dueHeap

	// short counts the leases that need a tick below maxTick, by tick in milliseconds.
	short [maxTick / time.Millisecond]int
	// tokens counts the leases by token. It is nil until hasToken is called, because
	// most Lockers never need it.
	tokens map[Token]int
}

// insert adds l, whose deadline must be set.
func (w *watchlist) insert(l *Lease) {
	heap.Push(&w.due, l)
	w.count(l, 1)
}

// delete removes l if it is in the list.
func (w *watchlist) delete(l *Lease) {
	if i := l.watched.index; i > 0 {
		heap.Remove(&w.due, i-1)
		w.count(l, -1)
	}
}

// reorder moves l to its place after its deadline has changed.
func (w *watchlist) reorder(l *Lease) { heap.Fix(&w.due, l.watched.index-1) }

func (w *watchlist) count(l *Lease, delta int) {
	if tick := l.checkInterval(); tick < maxTick {
		w.short[tick/time.Millisecond] += delta
	}
	if w.tokens != nil {
		if w.tokens[l.token] += delta; w.tokens[l.token] == 0 {
			delete(w.tokens, l.token)
		}
	}
}

// maxGroup is the number of simultaneous renewals at which no early ones are added.
// Larger groups save little, and delay other operations.
const maxGroup = 128

// takeDue returns the leases that are due at the given time. If there is a renewal
// among them, it adds those that may be renewed early, so that they share a round
// trip. The list must not be empty.
func (w *watchlist) takeDue(at time.Duration) (due []*Lease) {
	for renewals := 0; ; {
		l := w.due[0]
		left := l.watched.due - at
		if renewals > 0 && renewals < maxGroup {
			left -= l.earlyRenewal(l.watched.renew)
		}
		if left > 0 {
			return due
		}
		if l.watched.renew > 0 {
			renewals++
		}
		due = append(due, l)
		// Move l past the rest of the group. handleDue reschedules it or, if it
		// has ended, undoLater or remove does.
		l.watched.renew, l.watched.due = 0, at+l.locker.ttl
		w.reorder(l)
	}
}

// tick returns the shortest checkInterval of the leases, rounded down to
// milliseconds.
func (w *watchlist) tick() time.Duration {
	for ms, n := range &w.short {
		if n > 0 {
			return time.Duration(ms) * time.Millisecond
		}
	}
	return maxTick
}

// hasToken reports whether one of the leases has token.
func (w *watchlist) hasToken(token Token) bool {
	if w.tokens == nil {
		w.tokens = make(map[Token]int, len(w.due))
		for _, l := range w.due {
			w.tokens[l.token]++
		}
	}
	return w.tokens[token] > 0
}

// dueHeap orders leases by when they are due.
type dueHeap []*Lease

func (h dueHeap) Len() int           { return len(h) }
func (h dueHeap) Less(i, j int) bool { return h[i].watched.due < h[j].watched.due }
func (h dueHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].watched.index, h[j].watched.index = i+1, j+1
}
func (h *dueHeap) Push(x any) {
	l := x.(*Lease)
	*h = append(*h, l)
	l.watched.index = len(*h)
}
func (h *dueHeap) Pop() any {
	old := *h
	n := len(old) - 1
	l := old[n]
	old[n] = nil
	*h = old[:n]
	l.watched.index = 0
	return l
}
