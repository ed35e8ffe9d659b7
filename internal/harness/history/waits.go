package history

import (
	"cmp"
	"slices"
	"time"
)

// Waits returns the latency of each acquire, excluding time spent waiting for
// other holders. It measures from the call or from when the key became free,
// whichever is later. Waits sorts holds in place by key and acquisition time,
// and the result is in that order.
func Waits(holds []Hold) (beyond []time.Duration) {
	slices.SortFunc(holds, func(a, b Hold) int {
		return cmp.Or(cmp.Compare(a.Key, b.Key), cmp.Compare(a.Acquired, b.Acquired))
	})
	free := time.Duration(0) // when the key became free
	for i, h := range holds {
		if i > 0 && holds[i-1].Key != h.Key {
			free = 0
		}
		beyond = append(beyond, h.Acquired-max(h.Called, min(free, h.Acquired)))
		let := h.Until
		for _, at := range []time.Duration{h.Released, h.Lost} {
			if at != 0 {
				let = min(let, at)
			}
		}
		free = max(free, let)
	}
	return beyond
}

// LongestGap returns the longest interval within [from, to] in which no lease
// was acquired.
func LongestGap(holds []Hold, from, to time.Duration) (began, ended time.Duration) {
	got := []time.Duration{from, to}
	for _, h := range holds {
		if h.Acquired > from && h.Acquired < to {
			got = append(got, h.Acquired)
		}
	}
	slices.Sort(got)
	began, ended = from, from
	for i, at := range got[1:] {
		if at-got[i] > ended-began {
			began, ended = got[i], at
		}
	}
	return began, ended
}
