package sim

import (
	"container/heap"
	"time"
)

// An event is an action scheduled for a point in simulated time.
type event struct {
	at    time.Duration
	rank  uint64  // orders events with the same time
	nth   uint64  // orders events with the same time and rank
	whose *client // if non-nil, the event is deferred while this client is halted
	timer bool    // a client timer, which stops counting during a suspension
	quiet bool    // the event wakes no goroutine
	do    func()  // called with world.mu held
	index int     // heap index plus one, or zero if not scheduled
}

// An agenda is a min-heap of scheduled events.
type agenda []*event

func (a agenda) Len() int { return len(a) }
func (a agenda) Less(i, j int) bool {
	if a[i].at != a[j].at {
		return a[i].at < a[j].at
	}
	if a[i].rank != a[j].rank {
		return a[i].rank < a[j].rank
	}
	return a[i].nth < a[j].nth
}
func (a agenda) Swap(i, j int) {
	a[i], a[j] = a[j], a[i]
	a[i].index, a[j].index = i+1, j+1
}
func (a *agenda) Push(x any) {
	e := x.(*event)
	*a = append(*a, e)
	e.index = len(*a)
}
func (a *agenda) Pop() any {
	old := *a
	last := len(old) - 1
	e := old[last]
	old[last] = nil
	*a = old[:last]
	e.index = 0
	return e
}

// set schedules or reschedules e.
func (a *agenda) set(e *event) {
	if e.index > 0 {
		heap.Fix(a, e.index-1)
	} else {
		heap.Push(a, e)
	}
}

// drop cancels e if it is scheduled.
func (a *agenda) drop(e *event) {
	if e.index > 0 {
		heap.Remove(a, e.index-1)
	}
}
