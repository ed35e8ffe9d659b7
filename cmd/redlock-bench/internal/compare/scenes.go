package compare

import (
	"fmt"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/peer"
	"github.com/quorumlock/quorumlock/internal/harness/nodes"
)

// Values of the -modes flag, in execution order.
const (
	modeLimit       = "limit"
	modeUncontended = "uncontended"
	modeRTT         = "rtt"
	modeBusy        = "busy"
	modeContended   = "contended"
	modeWaiting     = "waiting"
	modeWakeUp      = "wakeup"
	modeFault       = "fault"
	modeAlive       = "alive"
	modeIdle        = "idle"
)

var modes = []string{modeLimit, modeUncontended, modeRTT, modeBusy, modeContended, modeWaiting, modeWakeUp, modeFault, modeAlive, modeIdle}

// A scenario is a workload that is run identically for each library.
type scenario struct {
	Name, Title, Mode string        // Name is the ID in JSON, Title is for display, and Mode is the family
	Workers, Lockers  int           // Workers goroutines in total share Lockers clients; 0 Lockers means 1
	Beside            int           // additional workers that wait for one key held by another locker
	Hold              time.Duration // how long each lease is held
	WarmUp, Length    time.Duration // the load runs unmeasured for WarmUp, and is then measured for Length

	Act           nodes.Fault   // how to fault nodes after the measured period: kill or suspend; "" for no fault
	Nodes         int           // number of nodes to kill or suspend or, in the limit mode, to benchmark
	Faulty, After time.Duration // the fault lasts for Faulty; once nodes resume, the load runs for After

	Stopped int // number of nodes that are suspended throughout the measured period

	Leases int           // number of leases that one locker renews or holds idle
	TTL    time.Duration // TTL of the leases in the alive and idle modes

	subjects []string      // names of the libraries to measure, or "redis-benchmark" in the limit mode
	rtt      time.Duration // latency added to each round trip
}

// standardWorkers is the worker count of scenarios that do not vary concurrency.
const standardWorkers = 64

// scenarios returns the scenarios of the selected modes, in execution order.
func (s compareSettings) scenarios() (all []scenario) {
	for _, mode := range s.modes {
		some := map[string]func() []scenario{
			modeLimit: s.limits, modeUncontended: s.uncontended, modeRTT: s.distant, modeBusy: s.busy,
			modeContended: s.contended, modeWaiting: s.waiting, modeWakeUp: s.wakeUp, modeFault: s.faults, modeAlive: s.alive, modeIdle: s.idle,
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
				sc.subjects = s.selectLibraries(mode, func(peer.Library) bool { return true })
			}
			all = append(all, sc)
		}
	}
	return all
}

// selectLibraries returns the names of the selected libraries that run in mode and satisfy can.
func (s compareSettings) selectLibraries(mode string, can func(peer.Library) bool) []string {
	names := []string{}
	for _, l := range s.peers {
		if can(l) && (s.named || s.runsByDefault(l, mode)) {
			names = append(names, l.Name)
		}
	}
	return names
}

// runsByDefault reports whether l is measured in mode if there is no -with flag.
func (s compareSettings) runsByDefault(l peer.Library, mode string) bool {
	if l.Name == peer.SingleName {
		return mode == modeUncontended
	}
	switch mode {
	case modeRTT, modeFault, modeAlive, modeIdle: // no client waits, so the uncontended mode shows the cost of Fair
		return l.Name != peer.FairName
	case modeWaiting, modeWakeUp:
		return l.Name == peer.FairName || !s.quick
	}
	return true
}

// limits returns the scenarios that measure the servers' throughput limit, with one worker and with
// standardWorkers. Each runs on all nodes, and on one node as a reference for single-node libraries.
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

// limitName returns the name of the scenario in which redis-benchmark measures the servers' throughput limit
// for the given node and worker counts. All worker counts above 1 map to standardWorkers.
func limitName(nodes, workers int) string {
	if workers > 1 {
		workers = standardWorkers
	}
	return fmt.Sprintf("limit nodes=%d c=%d", nodes, workers)
}

// uncontended returns a scenario for each worker count, in which every worker locks its own keys.
func (s compareSettings) uncontended() (all []scenario) {
	for _, c := range s.workers {
		all = append(all, scenario{Name: uncontendedName(c), Title: fmt.Sprintf("uncontended, c = %d", c), Workers: c})
	}
	return all
}

// distant returns the scenarios with added latency. For each selected worker
// count, the latencies are:
//   - standardWorkers: 1ms, 2ms and 5ms
//   - one worker, or more than standardWorkers: 2ms
//   - any other count: none
//
// With -quick, only the 2ms scenario with standardWorkers runs.
func (s compareSettings) distant() (all []scenario) {
	for _, rtt := range []time.Duration{time.Millisecond, 2 * time.Millisecond, 5 * time.Millisecond} {
		for _, c := range s.workers {
			usual := rtt == 2*time.Millisecond
			if c > 1 && c < standardWorkers || c != standardWorkers && (s.quick || !usual) || s.quick && !usual {
				continue
			}
			all = append(all, scenario{Name: fmt.Sprintf("rtt %v c=%d", rtt, c), Title: fmt.Sprintf("%v added RTT, c = %d", rtt, c), Workers: c, rtt: rtt})
		}
	}
	return all
}

// busy returns the scenario in which workers lock their own keys while others wait for a held key.
func (s compareSettings) busy() []scenario {
	return []scenario{{
		Name: "busy", Title: fmt.Sprintf("%d waiters on a held key, c = %d", 4*standardWorkers, standardWorkers), Workers: standardWorkers, Beside: 4 * standardWorkers,
	}}
}

// contended returns the scenarios in which all workers compete for one key.
func (s compareSettings) contended() (all []scenario) {
	for _, lockers := range []int{1, 8} {
		sc := scenario{
			Name: fmt.Sprintf("contended lockers=%d", lockers), Title: fmt.Sprintf("one key, %s", cli.Plural(lockers, "client")), Workers: standardWorkers, Lockers: lockers, Hold: time.Millisecond,
			Length: 2 * s.length, // measuring fairness requires many handovers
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

// faults returns the node failure scenarios that leave a quorum available. They
// exclude single-node libraries.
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
			Act: f.act, Nodes: f.down, Faulty: 2 * s.length, After: s.length,
			subjects: s.selectLibraries(modeFault, func(l peer.Library) bool { return !l.Single }),
		})
	}
	return all
}

// alive returns one renewal scenario per lease count, for the libraries that report renewals.
func (s compareSettings) alive() (all []scenario) {
	ttl := 30 * time.Second
	if s.quick {
		ttl = 6 * time.Second
	}
	for _, n := range s.leases {
		all = append(all, scenario{
			Name: fmt.Sprintf("alive %d", n), Title: cli.Plural(n, "lease") + " kept alive", Leases: n, TTL: ttl,
			// Wait for the first renewal of the last lease, then measure two renewals of each.
			WarmUp: ttl/3 + ttl/30, Length: 2*ttl/3 + ttl/30,
			subjects: s.selectLibraries(modeAlive, func(l peer.Library) bool { return l.Renews }),
		})
	}
	return all
}

// idle returns one scenario per lease count in which the leases are held but not renewed. Like the alive
// mode, it measures only the libraries that report renewals.
func (s compareSettings) idle() (all []scenario) {
	for _, n := range s.leases {
		// The first lease must outlast the other acquires, the measurement and
		// the releases. Allow a millisecond per lease, many times what they
		// need, and a tenth of the measurement for clock drift.
		ttl := 20*time.Second + time.Duration(n)*time.Millisecond + s.length + s.length/10
		all = append(all, scenario{
			Name: fmt.Sprintf("idle %d", n), Title: cli.Plural(n, "idle lease"), Leases: n, TTL: ttl.Round(time.Second),
			subjects: s.selectLibraries(modeIdle, func(l peer.Library) bool { return l.Renews }),
		})
	}
	return all
}

// uncontendedName returns the name of the uncontended scenario with c workers.
func uncontendedName(c int) string { return fmt.Sprintf("uncontended c=%d", c) }

// titleOf returns the display name of the named library, or who itself if there is no such library.
func titleOf(who string) string {
	if lock, known := peer.Named(who); known {
		return lock.Title
	}
	return who
}
