package journal

import (
	"cmp"
	"iter"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/history"
)

// Judge checks all holds with [history.Run.Judge]. It returns an error if the temporary file failed.
func (j *Journal) Judge() (history.Verdict, error) {
	all := history.Verdict{Keys: len(j.keys)}
	for part := range j.Parts() {
		v := history.Run{Holds: part}.Judge()
		all.Holds += v.Holds
		all.Fenced += v.Fenced
		all.Overlaps = append(all.Overlaps, v.Overlaps...)
		all.Misordered = append(all.Misordered, v.Misordered...)
		all.Broken = append(all.Broken, v.Broken...)
	}
	// Sort by key and then by rule, which is the order that checking the whole would give.
	slices.SortStableFunc(all.Misordered, func(a, b history.Misorder) int {
		return cmp.Or(cmp.Compare(a.First.Key, b.First.Key), cmp.Compare(a.Rule, b.Rule))
	})
	return all, j.Err()
}

// Waits yields each hold with its acquire latency, excluding the wait for other holders; see [history.Waits].
func (j *Journal) Waits() iter.Seq2[history.Hold, time.Duration] {
	return func(yield func(history.Hold, time.Duration) bool) {
		// A wait depends on only one earlier hold: the last to end, among those with a
		// known validity. Carry it from each part into the next.
		var last history.Hold
		var holds []history.Hold
		for part := range j.Parts() {
			holds = holds[:0]
			if last.Key != part[0].Key {
				last = history.Hold{}
			}
			if last.Until != 0 {
				holds = append(holds, last)
			}
			carried := len(holds)
			holds = append(holds, part...)
			waits := history.Waits(holds)[carried:]
			for i, h := range holds[carried:] {
				if !yield(h, waits[i]) {
					return
				}
				endsLast := last.Until == 0 || endOf(h) > endOf(last)
				if h.Until != 0 && endsLast {
					last = h
				}
			}
		}
	}
}
