// Package history checks recorded lock histories. It verifies that only readers
// shared a key, that no semaphore exceeded its limit, that fencing tokens
// increased, that a fenced store kept every acknowledged write, and that no keys
// were left on the nodes.
//
// Times are durations since the start of the run on a single monotonic clock,
// so all clients in a history must run on the same machine.
package history

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/fence"
)

// A Hold is a lease as observed by its holder. A zero Until, Released or Lost
// means that the event did not occur. Omitting one can only lengthen the hold,
// so it never hides an overlap.
type Hold struct {
	Key    string      // lock key
	Holder int         // client ID
	Fence  fence.Token // fencing token; if zero, token order is not checked

	Called   time.Duration // just before acquire was called; zero means the start of the run
	Acquired time.Duration // when acquire returned
	Until    time.Duration // end of validity, as reported by acquire or the last extension
	Released time.Duration // just before Release was called
	Lost     time.Duration // when the holder was notified of the loss

	Shared bool // the hold may overlap other shared holds

	// If Slots is positive, Key is one slot of the named semaphore, which admits
	// that many holders. If holds disagree on Slots, the largest value applies.
	Semaphore string
	Slots     int
}

// A Left is a key that remained on a node after all leases were released and
// all clients were closed.
type Left struct {
	Node string // node name or URL
	Key  string // key as stored on the node
}

// A Run is a recorded history.
type Run struct {
	Holds   []Hold   // granted leases
	Left    []Left   // keys left on the nodes
	Appends []Append // writes that clients sent to a fenced store
	Log     []Entry  // writes that the store accepted, in order

	// TimingBroken indicates that clock errors, pauses or delays exceeded the
	// lock's assumptions. Overlaps and overflows are then allowed, and the
	// Successive rule is not checked. All other checks still apply.
	TimingBroken bool
}

// A Verdict is the result of checking a [Run].
type Verdict struct {
	Holds        int         // number of holds checked
	Keys         int         // number of distinct keys
	Fenced       int         // number of fencing tokens checked
	Appended     int         // number of entries in the store's log
	TimingBroken bool        // copied from the Run
	Overlaps     []Overlap   // overlapping holds; allowed if TimingBroken is set
	Overflows    []Overflow  // semaphores with too many holders; allowed if TimingBroken is set
	Misordered   []Misorder  // duplicate or decreasing fencing tokens
	Broken       []Hold      // holds with impossible times or invalid fencing tokens
	Left         []Left      // keys left on the nodes
	Misplaced    []Misplaced // violations in the store's log
}

// Judge checks r and returns the violations that it finds. It sorts r.Holds in
// place, and takes O(n log n) time in the number of holds and appends.
func (r Run) Judge() Verdict {
	v := Verdict{Holds: len(r.Holds), Appended: len(r.Log), TimingBroken: r.TimingBroken, Left: r.Left}
	slices.SortFunc(r.Holds, byBeginning)
	for holds := r.Holds; len(holds) > 0; v.Keys++ {
		n := 1
		for n < len(holds) && holds[n].Key == holds[0].Key {
			n++
		}
		sound := make([]*Hold, 0, n)
		for i := range holds[:n] {
			if holds[i].broken() {
				v.Broken = append(v.Broken, holds[i])
				continue
			}
			sound = append(sound, &holds[i])
		}
		v.Overlaps = append(v.Overlaps, sweep(sound)...)
		fenced, misordered := order(sound, !r.TimingBroken)
		v.Fenced += fenced
		v.Misordered = append(v.Misordered, misordered...)
		holds = holds[n:]
	}
	v.Overflows = checkSemaphores(r.Holds)
	v.Misplaced = checkAppends(r.Appends, r.Log)
	return v
}

// byBeginning orders holds by key and then by acquisition time.
func byBeginning(a, b Hold) int {
	if a.Key != b.Key {
		return cmp.Compare(a.Key, b.Key)
	}
	return byTime(&a, &b)
}

// byTime orders holds by acquisition time.
func byTime(a, b *Hold) int {
	if a.Acquired != b.Acquired {
		return cmp.Compare(a.Acquired, b.Acquired)
	}
	// Put the longest hold first. Otherwise sweep would miss its overlap with a
	// zero-length hold that starts at the same time.
	aEnd, _ := a.end()
	bEnd, _ := b.end()
	return cmp.Compare(bEnd, aEnd)
}

// Clean reports whether the run has no violations.
func (v Verdict) Clean() bool {
	return (len(v.Overlaps)+len(v.Overflows) == 0 || v.TimingBroken) &&
		len(v.Misordered) == 0 && len(v.Broken) == 0 && len(v.Left) == 0 && len(v.Misplaced) == 0
}

// spelledOut is the number of violations of each kind that Faults describes in
// full.
const spelledOut = 5

// Faults describes the first five violations of each kind and counts the rest.
// It returns nil for a clean run.
func (v Verdict) Faults() []string {
	var faults []string
	say := func(n int, what string, nth func(int) string) {
		for i := range min(n, spelledOut) {
			faults = append(faults, nth(i))
		}
		if n > spelledOut {
			faults = append(faults, fmt.Sprintf("and %d more %s", n-spelledOut, what))
		}
	}
	if !v.TimingBroken {
		say(len(v.Overlaps), "overlaps", func(i int) string { return v.Overlaps[i].String() })
		say(len(v.Overflows), "semaphore overflows", func(i int) string { return v.Overflows[i].String() })
	}
	say(len(v.Misordered), "fencing tokens out of order", func(i int) string { return v.Misordered[i].String() })
	say(len(v.Broken), "impossible holds", func(i int) string {
		return fmt.Sprintf("%v: %s", v.Broken[i], v.Broken[i].whyBroken())
	})
	say(len(v.Left), "keys left", func(i int) string {
		return fmt.Sprintf("key %q was left on %s", v.Left[i].Key, v.Left[i].Node)
	})
	say(len(v.Misplaced), "store violations", func(i int) string { return v.Misplaced[i].String() })
	return faults
}
