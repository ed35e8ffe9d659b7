package history

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
)

// An Overflow is a hold that started while its semaphore was full.
type Overflow struct {
	Hold  Hold // the hold that exceeded the limit
	Limit int  // the largest Slots among the semaphore's holds
	First Hold // a hold that had to end first
}

// String describes the semaphore and both holds.
func (o Overflow) String() string {
	return fmt.Sprintf("too many holders of semaphore %q: holder %d got %q at %v while %d others held it; %v",
		o.Hold.Semaphore, o.Hold.Holder, o.Hold.Key, o.Hold.Acquired, o.Limit, o.First)
}

// checkSemaphores returns the overflows of all semaphores. It counts holders and
// ignores which slots they have, so it also detects the use of too many slots.
func checkSemaphores(holds []Hold) (overflows []Overflow) {
	byName := make(map[string][]*Hold)
	for i := range holds {
		if h := &holds[i]; h.Slots > 0 && !h.broken() {
			byName[h.Semaphore] = append(byName[h.Semaphore], h)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		overflows = append(overflows, sweepSemaphore(byName[name])...)
	}
	return overflows
}

// sweepSemaphore returns the overflows among one semaphore's holds, which it sorts.
func sweepSemaphore(holds []*Hold) (overflows []Overflow) {
	slices.SortFunc(holds, byTime)
	limit := slices.MaxFunc(holds, func(a, b *Hold) int { return cmp.Compare(a.Slots, b.Slots) }).Slots
	var last []span // up to limit earlier holds that end last, sorted by end
	for _, h := range holds {
		if h.empty() {
			continue
		}
		full := len(last) == limit && h.Acquired < last[0].end
		if full && !slices.ContainsFunc(last, func(s span) bool { return s.follows(h) }) {
			overflows = append(overflows, Overflow{*h, limit, *last[0].hold})
		}
		end, _ := h.end()
		s := span{h, end}
		i, _ := slices.BinarySearchFunc(last, s, func(a, b span) int { return cmp.Compare(a.end, b.end) })
		last = slices.Insert(last, i, s)
		if len(last) > limit {
			last = last[1:]
		}
	}
	return overflows
}
