package journal

import (
	"cmp"
	"time"

	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/spool"
)

// Grants collects the times at which leases were acquired, in any order, to find pauses in locking.
type Grants struct{ *spool.Spool[time.Duration] }

// NewGrants returns an empty Grants, which the caller must close. It calls warn if it falls back
// from disk to memory.
func NewGrants(warn func(error)) Grants {
	return Grants{spool.New(chunkSize, cmp.Compare[time.Duration], warn)}
}

// LongestGap returns the longest interval within [from, to] in which no lease was
// acquired, like history.LongestGap. The caller must check Err afterward.
func (g Grants) LongestGap(from, to time.Duration) (began, ended time.Duration) {
	began, ended = from, from
	previous := from
	advance := func(at time.Duration) {
		if at-previous > ended-began {
			began, ended = previous, at
		}
		previous = at
	}
	for at := range g.Sorted() {
		if from < at && at < to {
			advance(at)
		}
	}
	advance(to)
	return began, ended
}
