package compare

import (
	"fmt"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/rival"
	"github.com/quorumlock/quorumlock/internal/cli"
	"github.com/quorumlock/quorumlock/internal/nodes"
)

// Modes are what is compared, in the order in which it runs.
const (
	modeLimit       = "limit"
	modeUncontended = "uncontended"
	modeRTT         = "rtt"
	modeBusy        = "busy"
	modeContended   = "contended"
	modeFault       = "fault"
	modeAlive       = "alive"
)

var modes = []string{modeLimit, modeUncontended, modeRTT, modeBusy, modeContended, modeFault, modeAlive}

// scene is what all locks go through alike.
type scenario struct {
	Name, Title, Mode string
	Workers, Lockers  int
	Beside            int // workers more that want one key, which another locker holds
	Hold              time.Duration
	WarmUp, Length    time.Duration // Length is what is measured

	Act           nodes.Fault   // what happens to nodes once the load has run for Length
	Nodes         int           // to how many; or of how many the limit is
	Faulty, After time.Duration // how long it lasts, and how long the load goes on

	Leases int           // that one locker keeps alive
	TTL    time.Duration // of these

	subjects []string      // who is in it
	rtt      time.Duration // that is added
}

// crowd is how many workers there are where their number is not the question.
const standardWorkers = 64

// scenes are what a comparison consists of, in order.
func (s compareSettings) scenarios() (all []scenario) {
	for _, mode := range s.modes {
		some := map[string]func() []scenario{
			modeLimit: s.limits, modeUncontended: s.uncontended, modeRTT: s.distant, modeBusy: s.busy,
			modeContended: s.contended, modeFault: s.faults, modeAlive: s.alive,
		}[mode]()
		for _, sc := range some {
			sc.Mode = mode
			if sc.WarmUp == 0 {
				sc.WarmUp = min(s.length/4, 500*time.Millisecond)
			}
			if sc.Length == 0 {
				sc.Length = s.length
			}
			if sc.subjects == nil {
				sc.subjects = s.who(func(rival.Lock) bool { return true })
			}
			all = append(all, sc)
		}
	}
	return all
}

// who are the locks that can be in a scene.
func (s compareSettings) who(can func(rival.Lock) bool) []string {
	names := []string{}
	for _, l := range s.rivals {
		if can(l) {
			names = append(names, l.Name)
		}
	}
	return names
}

// limits are of all nodes and of one, since some locks use only that, for one worker and
// for many.
func (s compareSettings) limits() (all []scenario) {
	for _, nodes := range slices.Compact([]int{s.nodes.Count, 1}) {
		for _, c := range []int{1, standardWorkers} {
			all = append(all, scenario{
				Name: limitName(nodes, c), Title: fmt.Sprintf("%s, c = %d", cli.Plural(nodes, "node"), c), Workers: c, Nodes: nodes, subjects: []string{benchmark},
			})
		}
	}
	return all
}

// limitName is that of the limit for so many workers: one alone, or many.
func limitName(nodes, workers int) string {
	if workers > 1 {
		workers = standardWorkers
	}
	return fmt.Sprintf("limit nodes=%d c=%d", nodes, workers)
}

func (s compareSettings) uncontended() (all []scenario) {
	for _, c := range s.workers {
		all = append(all, scenario{Name: uncontendedName(c), Title: fmt.Sprintf("keys of their own, c = %d", c), Workers: c})
	}
	return all
}

// distant are scenes on nodes that are further away than this machine: 2 ms for every
// number of workers that matters there, 1 and 5 ms for one of them.
func (s compareSettings) distant() (all []scenario) {
	for _, rtt := range []time.Duration{time.Millisecond, 2 * time.Millisecond, 5 * time.Millisecond} {
		for _, c := range s.workers {
			usual := rtt == 2*time.Millisecond
			if c > 1 && c < standardWorkers || c != standardWorkers && (s.quick || !usual) || s.quick && !usual {
				continue
			}
			all = append(all, scenario{Name: fmt.Sprintf("rtt %v c=%d", rtt, c), Title: fmt.Sprintf("nodes %v away, c = %d", rtt, c), Workers: c, rtt: rtt})
		}
	}
	return all
}

func (s compareSettings) busy() []scenario {
	return []scenario{{
		Name: "busy", Title: fmt.Sprintf("%d more want one busy key, c = %d", 4*standardWorkers, standardWorkers), Workers: standardWorkers, Beside: 4 * standardWorkers,
	}}
}

func (s compareSettings) contended() (all []scenario) {
	for _, lockers := range []int{1, 8} {
		sc := scenario{
			Name: fmt.Sprintf("contended lockers=%d", lockers), Title: fmt.Sprintf("one key, %s", cli.Plural(lockers, "client")), Workers: standardWorkers, Lockers: lockers, Hold: time.Millisecond,
			Length: 2 * s.length, // how fairly a lock is shared shows in many handovers only
		}
		if s.quick {
			sc.Length = s.length
		}
		if !s.quick || lockers > 1 {
			all = append(all, sc)
		}
	}
	return all
}

// faults are scenes for those who can outlive one.
func (s compareSettings) faults() (all []scenario) {
	for _, f := range []struct {
		act   nodes.Fault
		down  int
		title string
	}{{nodes.Kill, 1, "one node killed"}, {nodes.Stop, 1, "one node hangs"}, {nodes.Stop, 2, "two nodes hang"}} {
		if s.quick && (f.act == nodes.Kill || f.down > 1) || s.nodes.Count <= 2*f.down {
			continue
		}
		all = append(all, scenario{
			Name: fmt.Sprintf("fault %s %d", f.act, f.down), Title: f.title, Workers: standardWorkers,
			Act: f.act, Nodes: f.down, Faulty: 2 * s.length, After: s.length, subjects: s.who(func(l rival.Lock) bool { return !l.Single }),
		})
	}
	return all
}

// alive are scenes with more and more leases, for those who say when they renew.
func (s compareSettings) alive() (all []scenario) {
	ttl := 30 * time.Second
	if s.quick {
		ttl = 6 * time.Second
	}
	for _, n := range s.leases {
		all = append(all, scenario{
			Name: fmt.Sprintf("alive %d", n), Title: cli.Plural(n, "lease") + " kept alive", Leases: n, TTL: ttl,
			// Two renewals of each, after the first of those that were acquired last.
			WarmUp: ttl/3 + ttl/30, Length: 2*ttl/3 + ttl/30, subjects: s.who(func(l rival.Lock) bool { return l.Renews }),
		})
	}
	return all
}

func uncontendedName(c int) string { return fmt.Sprintf("uncontended c=%d", c) }

// titleOf is what people call who is in a scene.
func titleOf(who string) string {
	if lock, known := rival.Named(who); known {
		return lock.Title
	}
	return who
}
