package sim

import (
	"container/heap"
	"slices"
	"testing"
	"time"
)

// Events with the same time run in the order in which they were scheduled,
// regardless of other events in the heap.
func TestSimultaneousEventsKeepOrder(t *testing.T) {
	w := &world{}
	var got []int
	for i := range 100 {
		w.at(time.Duration(i%7)*time.Second, rankFault, false, func() {})
		w.at(time.Minute, rankFault, false, func() { got = append(got, i) })
	}
	for len(w.agenda) > 0 {
		heap.Pop(&w.agenda).(*event).do()
	}
	if len(got) != 100 || !slices.IsSorted(got) {
		t.Errorf("events ran in order %v, want 0 to 99", got)
	}
}
