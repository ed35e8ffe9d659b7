package sim

import (
	"strconv"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/history"
)

// scheduleWrites schedules, for 70% of leases, two or three appends to the
// fenced store at random intervals. The first represents a holder registering
// its fencing token before it reads. The appends continue after the lease ends
// and stop at the first rejection.
func (j *judge) scheduleWrites(h *hold) {
	w := j.world
	d := w.dice.on(forStore, hashOf(h.name), uint64(h.client.id), uint64(h.from))
	if d.chance(0.3) {
		return
	}
	visits := 2 + d.below(2)
	var next func()
	plan := func() {
		lag := d.about(20*time.Microsecond, w.plan.beat()*3/2)
		w.at(w.now+lag, h.client.rank(rankJudge), true, next)
	}
	next = func() {
		if j.append(h) != nil {
			w.count("stale write")
			return
		}
		visits--
		if visits > 0 {
			plan()
		}
	}
	plan()
}

// append writes one element to the store with h's fencing token, and checks
// that a valid lease is not rejected. It does nothing if h has no fencing token.
func (j *judge) append(h *hold) error {
	w := j.world
	if !w.plan.Fenced || h.shared {
		return nil
	}
	h.writes++
	a := history.Append{
		Entry:  history.Entry{Key: h.name, Fence: h.fence, Element: strconv.Itoa(h.number) + "." + strconv.Itoa(h.writes)},
		Holder: h.client.id, Lease: h.number, Called: w.now, Returned: w.now, Outcome: history.OK,
	}
	err := j.store.Append(a.Key, a.Fence, a.Element)
	if err != nil {
		a.Outcome = history.Fail
		if w.plan.exclusive() && h.open(w.now) && !h.crashed && !j.record(h.name).excused {
			w.violates("%s holds %s, but the store rejected its fencing token", h.client.name, h.name)
		}
	}
	j.appends = append(j.appends, a)
	return err
}

// checkHistory checks the run independently with package history, which sees
// only what the clients observed.
func (j *judge) checkHistory() {
	p := &j.world.plan
	run := history.Run{Appends: j.appends, TimingBroken: !p.exclusive()}
	if len(j.appends) > 0 {
		run.Log = j.store.Log()
	}
	ordered := p.ordered() && !j.unordered
	for _, h := range j.holds {
		run.TimingBroken = run.TimingBroken || h.excused
		record := history.Hold{
			Key: h.name, Holder: h.client.id, Called: h.began, Acquired: h.from, Until: h.until, Released: h.released, Lost: h.lost,
			Shared: h.shared, Semaphore: h.semaphore, Slots: h.slots,
		}
		if ordered && !h.inherited {
			record.Fence = h.fence
		}
		run.Holds = append(run.Holds, record)
	}
	for _, fault := range run.Judge().Faults() {
		j.world.violates("%s", fault)
	}
}
