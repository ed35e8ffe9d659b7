package sim

import (
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/history"
)

// recorded returns the clients' history for external checkers. It omits failed
// acquires. All times, including the end of validity, are in simulated time
// rather than on a client's skewed clock.
func (j *judge) recorded() (events []history.Event) {
	for _, h := range j.holds {
		add := func(at time.Duration, op history.Op, more history.Event) {
			if at == 0 && op != history.OpAcquire { // the event never occurred
				return
			}
			more.At, more.Op, more.Client, more.Lease, more.Key = max(at, 1), op, h.client.id, h.number, h.name
			events = append(events, more)
		}
		add(h.began, history.OpAcquire, history.Event{})
		add(h.from, history.OpAcquire, history.Event{
			Outcome: history.OK, Token: h.digest, Fence: h.fence, Until: max(h.until, 1),
			Shared: h.shared, Semaphore: h.semaphore, Slots: h.slots,
		})
		add(h.lost, history.OpLost, history.Event{})
		add(h.released, history.OpRelease, history.Event{})
	}
	for _, a := range j.appends {
		call := history.Event{At: a.Called, Client: a.Holder, Lease: a.Lease, Op: history.OpAppend, Key: a.Key, Element: a.Element}
		back := call
		back.At, back.Outcome = a.Returned, a.Outcome
		events = append(events, call, back)
	}
	return events
}
