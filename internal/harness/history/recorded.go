package history

import (
	"errors"
	"fmt"
	"time"
)

// Recorded builds a [Run] from events. The events may be in any order, so the
// logs of several clients can simply be concatenated.
//
// Acquires that failed or have an unknown outcome are omitted, because no
// client relied on them. A lease lasts until the end of its validity if no
// release or loss was recorded, as when its client was killed. A failed
// extension does not shorten it.
//
// Recorded returns an error if the events are malformed, contradictory or
// incomplete.
func Recorded(events []Event) (Run, error) {
	r := record{acquires: make(map[leaseID]*acquisition), appends: make(map[place]*Append)}
	// Each pass handles one kind of event and depends on the earlier passes.
	for _, take := range []func(Event) error{Event.check, r.acquireCalled, r.acquireReturned, r.during, r.appendReturned} {
		for _, e := range events {
			if err := take(e); err != nil {
				return Run{}, fmt.Errorf("%s by client %d for lease %d at %v: %w", e.Op, e.Client, e.Lease, e.At, err)
			}
		}
	}
	var run Run
	for _, id := range r.won {
		run.Holds = append(run.Holds, *r.acquires[id].hold)
	}
	for _, at := range r.called {
		run.Appends = append(run.Appends, *r.appends[at])
	}
	return run, nil
}

// A record holds the intermediate state of Recorded.
type record struct {
	acquires map[leaseID]*acquisition
	won      []leaseID // successful acquires, in event order
	appends  map[place]*Append
	called   []place // appends, in event order
}

// A leaseID identifies an acquire and its lease, if any.
type leaseID struct{ client, lease int }

type acquisition struct {
	call     Event
	returned bool
	hold     *Hold // nil unless the acquire succeeded
}

func (r *record) acquireCalled(e Event) error {
	if e.Op != OpAcquire || e.Outcome != "" {
		return nil
	}
	id := leaseID{e.Client, e.Lease}
	if r.acquires[id] != nil {
		return errors.New("called twice")
	}
	r.acquires[id] = &acquisition{call: e}
	return nil
}

func (r *record) acquireReturned(e Event) error {
	if e.Op != OpAcquire || e.Outcome == "" {
		return nil
	}
	id := leaseID{e.Client, e.Lease}
	a := r.acquires[id]
	switch {
	case a == nil:
		return errors.New("returned without a recorded call")
	case a.returned:
		return errors.New("returned twice")
	case a.call.Key != e.Key && (e.Slots == 0 || a.call.Key != e.Semaphore):
		return fmt.Errorf("called for %q but returned for %q", a.call.Key, e.Key)
	}
	a.returned = true
	if e.Outcome == OK {
		a.hold = &Hold{
			Key: e.Key, Holder: e.Client, Fence: e.Fence, Called: a.call.At, Acquired: e.At, Until: e.Until,
			Shared: e.Shared, Semaphore: e.Semaphore, Slots: e.Slots,
		}
		r.won = append(r.won, id)
	}
	return nil
}

// during applies an event other than an acquire to its lease.
func (r *record) during(e Event) error {
	if e.Op == OpAcquire {
		return nil
	}
	a := r.acquires[leaseID{e.Client, e.Lease}]
	switch {
	case a == nil || a.hold == nil:
		return errors.New("no such lease")
	case a.hold.Key != e.Key:
		return fmt.Errorf("key %q differs from the lease's key %q", e.Key, a.hold.Key)
	}
	h := a.hold
	switch {
	case e.Op == OpExtend && e.Outcome == OK:
		h.Until = max(h.Until, e.Until) // an extension never shortens a lease
	case e.Op == OpRelease && e.Outcome == "":
		h.Released = earlier(h.Released, e.At)
	case e.Op == OpLost:
		h.Lost = earlier(h.Lost, e.At)
	case e.Op == OpAppend && e.Outcome == "":
		at := place{e.Key, e.Element}
		if r.appends[at] != nil {
			return fmt.Errorf("%q was appended twice; elements must be unique", e.Element)
		}
		r.appends[at] = &Append{
			Entry: Entry{e.Key, h.Fence, e.Element}, Holder: e.Client, Lease: e.Lease, Called: e.At, Outcome: Unknown,
		}
		r.called = append(r.called, at)
	}
	return nil
}

// earlier returns the minimum of a and b, or b if a is zero.
func earlier(a, b time.Duration) time.Duration {
	if a == 0 {
		return b
	}
	return min(a, b)
}

func (r *record) appendReturned(e Event) error {
	if e.Op != OpAppend || e.Outcome == "" {
		return nil
	}
	a := r.appends[place{e.Key, e.Element}]
	switch {
	case a == nil || a.Holder != e.Client || a.Lease != e.Lease:
		return fmt.Errorf("%q returned without a recorded call", e.Element)
	case a.Returned != 0:
		return fmt.Errorf("%q returned twice", e.Element)
	case e.At < a.Called:
		return fmt.Errorf("%q returned before it was called", e.Element)
	}
	a.Outcome, a.Returned = e.Outcome, e.At
	return nil
}

// Events returns the events that describe h, using lease as the lease ID.
func (h Hold) Events(lease int) []Event {
	at := func(at time.Duration, op Op) Event {
		return Event{At: at, Client: h.Holder, Lease: lease, Op: op, Key: h.Key}
	}
	got := at(h.Acquired, OpAcquire)
	got.Outcome, got.Fence, got.Until = OK, h.Fence, h.Until
	got.Shared, got.Semaphore, got.Slots = h.Shared, h.Semaphore, h.Slots
	all := []Event{at(h.Called, OpAcquire), got}
	if h.Lost != 0 {
		all = append(all, at(h.Lost, OpLost))
	}
	if h.Released != 0 {
		all = append(all, at(h.Released, OpRelease))
	}
	return all
}
