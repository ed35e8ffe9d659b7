package sim

import (
	"errors"
	"fmt"
	"slices"
	"time"
)

// A Fault is a failure injected into a node, a client or the links between
// them.
type Fault struct {
	Kind         string        // name used in scripts, such as "pause" or "cut"
	At, For      time.Duration // start time and, unless the fault is instantaneous, duration
	Node, Client int           // zero-based targets, if Kind uses them; in a link fault, -1 means all
	Size         time.Duration // size of a clock step or a delay or, for "stale", "promote" and "resync", the period of writes lost
	Rate         float64       // clock rate error; 0.01 is 1% fast
}

// String formats f as a script line.
func (f Fault) String() string { return fmt.Sprintf("at %v %s", f.At, f.what()) }

func (f Fault) what() (s string) {
	if f.For != 0 {
		s = fmt.Sprintf("for %v ", f.For)
	}
	s += f.Kind
	for _, who := range []struct {
		target target
		letter string
		i      int
	}{{aClient, "c", f.Client}, {aNode, "n", f.Node}} {
		switch {
		case kinds[f.Kind].target&who.target == 0:
		case who.i < 0:
			s += " " + who.letter + "*"
		default:
			s += fmt.Sprint(" ", who.letter, who.i+1)
		}
	}
	if f.Size != 0 {
		s += fmt.Sprint(" by ", f.Size)
	}
	if f.Rate != 0 {
		s += fmt.Sprint(" rate ", f.Rate)
	}
	return s
}

// losesData reports whether f can make its node lose locks and fence counters.
func (f Fault) losesData() bool {
	return slices.Contains([]string{"wipe", "stale", "flush", "midflush", "promote", "resync", "failback", "swapdb"}, f.Kind)
}

// planFault schedules the start and end of f.
func (w *world) planFault(f Fault) {
	k := kinds[f.Kind]
	w.pending++
	if k.prepare != nil {
		k.prepare(w, f)
	}
	w.at(f.At, rankFault, false, func() {
		if w.calm {
			return
		}
		w.pending--
		w.trace.add(trFault, hashOf(f.Kind), uint64(f.At))
		w.narrate("%s", f.what())
		over := k.begin(w, f)
		if over == nil {
			return
		}
		w.count(f.Kind)
		w.faultEnds = append(w.faultEnds, &over)
		w.over = max(w.over, w.now+f.For)
		w.after(f.For, rankFault, false, func() {
			if over != nil && f.For > 0 {
				w.narrate("ended: %s", f.what())
			}
			w.endFault(&over)
		})
	})
}

// endFault calls *over, unless the fault has already ended.
func (w *world) endFault(over *func()) {
	if *over != nil {
		(*over)()
		*over = nil
	}
}

// A kind defines how one type of fault is generated and injected. To add a
// kind, add an entry to kinds.
type kind struct {
	target       target
	breaks       assumption
	often        float64                          // relative frequency in random plans; zero means 1
	draw         func(d *dice, p *Plan, f *Fault) // picks duration and size; if nil, the fault lasts up to three TTLs
	incidentOnly bool                             // only DrawIncidents picks it
	fairOnly     bool                             // only plans with Fair have it
	scripted     bool                             // no random plan has it
	prepare      func(w *world, f Fault)          // if not nil, called before the run starts
	// begin injects the fault and returns a function that ends it, or nil if
	// the fault did not apply. It is called with world.mu held.
	begin func(w *world, f Fault) func()
}

type target uint8

const (
	aNode target = 1 << iota
	aClient
	aLink = aNode | aClient
)

// check returns an error if f does not name the kind of target that t requires.
func (t target) check(f Fault) error {
	switch {
	case t == aNode && (f.Node < 0 || f.Client >= 0):
		return errors.New("must target exactly one node, such as n1")
	case t == aClient && (f.Client < 0 || f.Node >= 0):
		return errors.New("must target exactly one client, such as c1")
	}
	return nil
}

// An assumption is a property of a Plan that a kind of fault violates. Random
// plans omit faults that violate their assumptions.
type assumption uint8

const (
	nothing assumption = iota
	timing             // Plan.Timely
	durable            // Plan.Durable; random plans also omit these faults unless Plan.Timely is set
)
