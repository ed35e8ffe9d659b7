package history

import (
	"fmt"
	"time"

	"github.com/quorumlock/quorumlock/fence"
)

// An Append is a write to a fenced store, as observed by its caller.
type Append struct {
	Entry
	Holder, Lease int // identify the lease that supplied the fencing token

	Called   time.Duration // when the call started
	Returned time.Duration // when the call returned, or zero if it never did
	Outcome  Outcome       // OK if acknowledged, Fail if it definitely had no effect, otherwise Unknown
}

// A Misplaced is a store entry that is missing, unexpected or out of order.
type Misplaced struct {
	Entry
	What string // description of the violation
}

// String describes the entry and its violation.
func (m Misplaced) String() string {
	return fmt.Sprintf("element %q of %q, fencing token %s: %s", m.Element, m.Key, m.Fence, m.What)
}

// A place identifies an element in a key's list.
type place struct{ key, element string }

// A list holds the state of the scan over one key's entries.
type list struct {
	largest fence.Token
	under   *Append // the last append with the largest fencing token
	latest  *Append // the append with the latest call time so far
}

// checkAppends compares the appends that clients made with a fenced store's
// log. It checks these rules:
//
//   - An acknowledged append appears exactly once, with the fencing token of
//     its lease.
//   - An append that definitely failed does not appear.
//   - Tokens never decrease along a list, so elements with the same token are
//     adjacent.
//   - Elements of a list that have the same token belong to the same lease.
//   - If append B was called after append A was acknowledged, B follows A.
func checkAppends(appends []Append, log []Entry) (faults []Misplaced) {
	asked := make(map[place]*Append, len(appends))
	for i := range appends {
		a := &appends[i]
		asked[place{a.Key, a.Element}] = a
	}
	lists := make(map[string]*list)
	seen := make(map[place]bool, len(log))
	for _, e := range log {
		l := lists[e.Key]
		if l == nil {
			l = new(list)
			lists[e.Key] = l
		}
		at := place{e.Key, e.Element}
		what := "stored twice"
		if !seen[at] {
			what = l.next(e, asked[at])
		}
		seen[at] = true
		if what != "" {
			faults = append(faults, Misplaced{e, what})
		}
	}
	for _, a := range appends {
		if a.Outcome == OK && !seen[place{a.Key, a.Element}] {
			faults = append(faults, Misplaced{a.Entry, fmt.Sprintf("acknowledged to holder %d at %v but missing from the store", a.Holder, a.Returned)})
		}
	}
	return faults
}

// next checks e, the list's next entry. a is the append that wrote e, or nil if
// none was recorded. next returns the violation, or "" if there is none.
func (l *list) next(e Entry, a *Append) (what string) {
	if a == nil {
		return "stored but never appended"
	}
	switch {
	case !e.Fence.Valid():
		what = "invalid fencing token"
	case a.Fence != e.Fence:
		what = fmt.Sprintf("holder %d appended it with fencing token %s", a.Holder, a.Fence)
	case a.Outcome == Fail:
		what = fmt.Sprintf("stored although the append by holder %d failed at %v", a.Holder, a.Returned)
	case e.Fence < l.largest:
		what = fmt.Sprintf("stored after fencing token %s", l.largest)
	case e.Fence == l.largest && l.under != nil && (a.Holder != l.under.Holder || a.Lease != l.under.Lease):
		what = fmt.Sprintf("lease %d of holder %d reused the fencing token from lease %d of holder %d",
			a.Lease, a.Holder, l.under.Lease, l.under.Holder)
	case a.Outcome == OK && l.latest != nil && a.Returned < l.latest.Called:
		what = fmt.Sprintf("acknowledged at %v but stored after %q, whose append started at %v",
			a.Returned, l.latest.Element, l.latest.Called)
	}
	if e.Fence >= l.largest {
		l.largest, l.under = e.Fence, a
	}
	if l.latest == nil || a.Called > l.latest.Called {
		l.latest = a
	}
	return what
}
