package scene

import (
	"errors"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/fence"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/test/sim"
)

// A simulation holds the result of simulating a scenario.
type simulation struct {
	Settings
	processes [2]process // A and B
	kept      []sim.Kept
	wrong     []string // safety violations found by the simulator
}

// A process is one of the two simulated clients, A and B. It acquires the lock,
// reads the stock, works and writes.
type process struct {
	name    string
	asked   time.Duration // when it requested the lock
	got     time.Duration // when it acquired the lock or gave up
	end     time.Duration // when it wrote, or found that its lease was lost
	without error         // acquire error, if any
	checked time.Duration // when it checked its lease; 0 if it did not
	told    bool          // the check found the lease lost
	over    bool          // the lease had expired when it wrote
	refused bool          // its write was rejected as stale
	fence   fence.Token
	number  int // short stand-in for the fencing token, with the same ordering
	read    int // stock level that it read
}

func (p *process) works() bool  { return p.without == nil }
func (p *process) writes() bool { return p.works() && !p.told }
func (p *process) sold() bool   { return p.writes() && !p.refused }

const pieces = 10 // initial stock

// play runs the scenario in the simulator.
func play(t *testing.T, s Settings) (*simulation, error) {
	plan, err := sim.Parse(s.Script())
	if err != nil {
		return nil, err
	}
	plan.Recorded = true
	r := sim.Run(t, plan)
	p := &simulation{Settings: s, kept: r.Kept, wrong: r.Violations}
	for i := range p.processes {
		p.processes[i].name = string(rune('A' + i))
	}
	for _, d := range r.Done {
		p.processes[d.Client].did(d)
	}
	p.count()
	return p, nil
}

// did records the result of a simulator step.
func (p *process) did(d sim.Done) {
	switch {
	case d.Verb == "acquire":
		p.asked, p.got, p.end = d.From, d.Until, d.Until
		p.without, p.fence = d.Err, d.Fence
	case !p.works() || p.told:
	case d.Verb == "check":
		p.end, p.checked, p.told = d.Until, d.Until, d.Err != nil
	case d.Verb == "write": // in Entry mode, the initial read is also a "write" step; keep the last result
		p.end, p.refused, p.over = d.Until, errors.Is(d.Err, fence.ErrStale), errors.Is(d.Err, redlock.ErrLost)
	}
}

// count assigns the displayed fencing tokens and computes the stock level that
// each process read when it acquired the lock.
func (p *simulation) count() {
	a, b := &p.processes[0], &p.processes[1]
	a.number, b.number = 41, 42
	if b.fence < a.fence && b.works() {
		a.number, b.number = 42, 41
	}
	first, then := a, b
	if b.got < a.got {
		first, then = b, a
	}
	first.read = pieces
	then.read = p.stock(then.got)
}

// stock returns the stock level stored in the database at the given time.
func (p *simulation) stock(at time.Duration) int {
	stock := pieces
	written := time.Duration(-1)
	for i := range p.processes {
		if w := &p.processes[i]; w.sold() && w.end <= at && w.end > written {
			stock, written = w.read-1, w.end
		}
	}
	return stock
}

// sold returns the number of sales that the database has accepted by the given
// time.
func (p *simulation) sold(at time.Duration) (n int) {
	for i := range p.processes {
		if w := &p.processes[i]; w.sold() && w.end <= at {
			n++
		}
	}
	return n
}

// A span is a time interval.
type span struct{ from, until time.Duration }

func (s span) length() time.Duration { return max(0, s.until-s.from) }

// overlap returns the interval in which both processes were in the critical
// section, including any pause.
func (p *simulation) overlap() span {
	a, b := &p.processes[0], &p.processes[1]
	if !a.works() || !b.works() {
		return span{}
	}
	return span{max(a.got, b.got), min(a.end, b.end)}
}

// together returns the intervals in which both processes were running in the
// critical section, and their total length. It excludes A's pause.
func (p *simulation) together() (spans []span, sum time.Duration) {
	all := p.overlap()
	pause, on := seconds(p.Pause), seconds(p.Pause)+seconds(p.PauseFor)
	for _, s := range []span{{all.from, min(all.until, pause)}, {max(all.from, on, pause), all.until}} {
		if s.length() > 0 {
			spans = append(spans, s)
			sum += s.length()
		}
	}
	return spans, sum
}
