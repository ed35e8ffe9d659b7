package history

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// A Rule is an invariant of fencing tokens. [Unique] and [Ordered] hold
// regardless of clocks and pauses. [Successive] holds only if leases stay on
// the nodes for their full validity.
type Rule uint8

// The rules for two leases on one key.
const (
	Unique     Rule = iota // the leases have different fencing tokens
	Ordered                // a lease requested after the other was acquired has the larger token
	Successive             // a lease acquired after the other ended has the larger token
)

// A Misorder is a pair of leases on one key whose fencing tokens violate a
// [Rule].
type Misorder struct {
	Rule          Rule // the violated rule
	First, Second Hold // the earlier and the later lease
}

// String describes the violation and both leases.
func (m Misorder) String() string {
	a, b := m.First, m.Second
	switch m.Rule {
	case Ordered:
		return fmt.Sprintf("fencing token decreased: holder %d got %q with %s at %v, then holder %d called acquire at %v and got %s at %v",
			a.Holder, a.Key, a.Fence, a.Acquired, b.Holder, b.Called, b.Fence, b.Acquired)
	case Successive:
		return fmt.Sprintf("fencing token decreased: %v with %s, and holder %d got %s at %v",
			a, a.Fence, b.Holder, b.Fence, b.Acquired)
	}
	return fmt.Sprintf("duplicate fencing token: %s for %q, which holder %d got at %v and holder %d at %v",
		a.Fence, a.Key, a.Holder, a.Acquired, b.Holder, b.Acquired)
}

// order checks the fencing tokens of one key's holds, which must be sorted by
// acquisition time. It returns the number of tokens checked and the violations.
// A hold appears as Second at most twice: once for a duplicate token and once
// for a decrease.
func order(holds []*Hold, timingHolds bool) (fenced int, faults []Misorder) {
	holds = slices.DeleteFunc(slices.Clone(holds), func(h *Hold) bool { return h.Fence == 0 })
	if len(holds) == 0 {
		return 0, nil
	}
	byFence := sorted(holds, func(h *Hold) int64 { return int64(h.Fence) })
	for i := 1; i < len(byFence); i++ {
		if first, second := byFence[i-1], byFence[i]; first.Fence == second.Fence {
			faults = append(faults, Misorder{Unique, *first, *second})
		}
	}
	named := make(map[*Hold]bool)
	began := func(h *Hold) time.Duration { return h.Acquired }
	asked := func(h *Hold) time.Duration { return h.Called }
	for first, second := range passed(holds, began, sorted(holds, asked), asked) {
		faults = append(faults, Misorder{Ordered, *first, *second})
		named[second] = true
	}
	if !timingHolds {
		return len(holds), faults
	}
	// A lease that had already expired when acquire returned may have received
	// its fencing token much earlier, so that token need not exceed those of
	// earlier holds. Later leases must still have larger tokens, because the
	// holder of the expired lease may yet send its token to the resource.
	valid := slices.DeleteFunc(slices.Clone(holds), func(h *Hold) bool { return h.empty() || named[h] })
	for first, second := range passed(sorted(holds, (*Hold).last), (*Hold).last, valid, began) {
		faults = append(faults, Misorder{Successive, *first, *second})
	}
	return len(holds), faults
}

// last returns the last instant of h, or h.Acquired if h has no duration.
func (h *Hold) last() time.Duration {
	end, _ := h.end()
	return max(end-1, h.Acquired)
}

// passed yields pairs of holds (first, second) in which first precedes second
// but has a larger fencing token. "Precedes" means was(first) < begins(second).
// Each element of seconds is compared with just one element of firsts: the
// preceding hold with the largest token.
//
// firsts must be sorted by was(h), and seconds by begins(h).
func passed(firsts []*Hold, was func(*Hold) time.Duration, seconds []*Hold, begins func(*Hold) time.Duration) func(func(first, second *Hold) bool) {
	return func(yield func(first, second *Hold) bool) {
		var largest *Hold
		for _, second := range seconds {
			for len(firsts) > 0 && was(firsts[0]) < begins(second) {
				if largest == nil || firsts[0].Fence > largest.Fence {
					largest = firsts[0]
				}
				firsts = firsts[1:]
			}
			if largest != nil && largest.Fence > second.Fence && !yield(largest, second) {
				return
			}
		}
	}
}

// sorted returns a copy of holds ordered by the given function, then by
// acquisition time and holder.
func sorted[N cmp.Ordered](holds []*Hold, by func(*Hold) N) []*Hold {
	holds = slices.Clone(holds)
	slices.SortFunc(holds, func(a, b *Hold) int {
		return cmp.Or(cmp.Compare(by(a), by(b)), cmp.Compare(a.Acquired, b.Acquired), cmp.Compare(a.Holder, b.Holder))
	})
	return holds
}
