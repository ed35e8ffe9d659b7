package nodes

import (
	"context"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/history"
)

// faultTimeout limits the time to inject and verify one fault.
const faultTimeout = 30 * time.Second

// Played is the result of executing an [Act]. Its times are relative to
// [Player.Epoch].
type Played struct {
	Act
	Began time.Duration   // just before injection
	Done  time.Duration   // if Fault.Lasts, when injection finished; otherwise when all nodes replied again
	Back  []time.Duration // when each node replied again; nil if Fault.Lasts
	Seen  time.Duration   // when verification finished; zero until then
	Proof string          // evidence that the fault took effect
	Err   error           // injection or verification error
}

// A Player executes a fault schedule on a set of nodes.
type Player struct {
	Nodes []*Node      // indexed by Act.Nodes
	Plan  []Act        // sorted by time, with nodes selected by Choose
	Epoch time.Time    // start of the schedule
	Tell  func(Played) // called when each act starts and again when it finishes
}

// Play executes each act at its scheduled time and returns the number of acts
// executed. If ctx is canceled, Play finishes the current act and returns.
func (p Player) Play(ctx context.Context) int {
	for n, a := range p.Plan {
		select {
		case <-ctx.Done():
		case <-time.After(time.Until(p.Epoch.Add(a.At))):
		}
		if ctx.Err() != nil {
			return n
		}
		p.do(ctx, a)
	}
	return len(p.Plan)
}

// HealAll heals every faulted node, even if ctx is canceled.
func (p Player) HealAll(ctx context.Context) {
	a := Act{Fault: Heal, At: time.Since(p.Epoch)}
	for i, n := range p.Nodes {
		if n.fault != "" {
			a.Nodes = append(a.Nodes, i)
		}
	}
	if len(a.Nodes) > 0 {
		p.do(ctx, a)
	}
}

func (p Player) do(ctx context.Context, a Act) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), faultTimeout)
	defer cancel()
	var which []*Node
	for _, n := range a.Nodes {
		which = append(which, p.Nodes[n])
	}
	r := Played{Act: a}
	h, err := Happen(ctx, which, a.Fault, a.Lag, func(at time.Time) {
		r.Began = at.Sub(p.Epoch)
		p.Tell(r)
	})
	r.Done, r.Proof, r.Err, r.Seen = h.Done.Sub(p.Epoch), h.Proof, err, time.Since(p.Epoch)
	for _, at := range h.Back {
		r.Back = append(r.Back, at.Sub(p.Epoch))
	}
	p.Tell(r)
}

// Outages converts executed acts into outage intervals. count is the total
// number of nodes. A fault that was never healed lasts until end. need is the
// quarantine period of a restarted node, and maxTTL is the minimum time after a
// restart during which the node must not count toward a quorum. A flush is not
// an outage; see [FlushAbsences].
func Outages(acts []Played, count int, need, maxTTL, end time.Duration) history.Outages {
	o := history.Outages{Nodes: count}
	open := make([]int, count) // per node, 1-based index of its ongoing absence, or 0
	for _, a := range acts {
		for i, n := range a.Nodes {
			back := a.Done
			if len(a.Back) > 0 {
				back = a.Back[i]
			}
			if open[n] > 0 { // healed, or killed and now restarted
				last := &o.Absences[open[n]-1]
				last.Returning, last.Back, open[n] = a.Began, back, 0
			}
			if a.Fault == Heal || a.Fault == Flush {
				continue
			}
			x := history.Absence{Node: n, Late: !a.Fault.Silences(), Began: a.Began, Gone: a.Done, Returning: a.Began, Back: back}
			if a.Fault.Restarts() {
				x.Quarantine, x.MaxTTL = need, maxTTL
			}
			if a.Fault.Lasts() {
				x.Returning, x.Back = end, end
				open[n] = len(o.Absences) + 1
			}
			o.Absences = append(o.Absences, x)
		}
	}
	return o
}

// FlushAbsences returns the absences that the flushes among acts cause for clients
// without Config.BestEffort, which quarantine the node. need and maxTTL are as in [Outages].
func FlushAbsences(acts []Played, need, maxTTL time.Duration) (all []history.Absence) {
	for _, a := range acts {
		if a.Fault != Flush || a.Err != nil {
			continue
		}
		for _, n := range a.Nodes {
			all = append(all, history.Absence{Node: n, Began: a.Began, Gone: a.Done, Returning: a.Began, Back: a.Done, Quarantine: need, MaxTTL: maxTTL})
		}
	}
	return all
}
