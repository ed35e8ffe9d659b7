package sim

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"time"

	backend "github.com/quorumlock/quorumlock/redlock/node"
)

var (
	seeds   = flag.Int("sim.seeds", 0, "number of seeds to run; 0 selects each test's own")
	start   = flag.Uint64("sim.start", 1, "first seed to run")
	shorter = flag.Bool("sim.short", true, "minimize a failing plan")
	verbose = flag.Bool("sim.log", false, "print the event log of a failing run")
)

// swarmSeeds is the number of seeds in a swarm's full run.
const swarmSeeds = 1500

// seedCount returns the number of seeds for a test that has n in a full run.
func seedCount(n int) int {
	if *seeds > 0 {
		return *seeds
	}
	return scaled(n)
}

// scaled reduces a number of runs for -short and for the race detector.
func scaled(n int) int {
	if testing.Short() {
		return max(1, n/30)
	}
	return max(1, n/slower)
}

// TestSwarmHoldsNoKeyTwice runs random plans. At the first violation, it prints
// a command that reproduces it and a minimized script.
func TestSwarmHoldsNoKeyTwice(t *testing.T) { runSwarm(t, Draw, "race", "raced", "unidentified") }

// Draw never picks two nodes, where a quorum requires both.
func TestTwoNodesKeepGuarantees(t *testing.T) {
	for seed := range uint64(scaled(100)) {
		p := Draw(seed)
		p.Nodes = 2
		p.Faults = drawFaults(&p)
		if r := Run(t, p); len(r.Violations) > 0 {
			t.Fatalf("violations %q in this plan:\n%s", r.Violations, p)
		}
	}
}

func TestSwarmKeepsCallerGuarantees(t *testing.T) {
	runSwarm(t, DrawCallers, "race", "raced", "close during work", "rejected takeover", "unidentified")
}

func TestCallerPlansAllow25RoundTrips(t *testing.T) {
	for seed := range uint64(100) {
		p := DrawCallers(seed)
		if trip, timeout := p.Far+2*maxCalmDelay, p.nodeTimeout(p.TTL); 25*trip > timeout {
			t.Fatalf("seed %d: a round trip can take %v, and NodeTimeout is %v", seed, trip, timeout)
		}
	}
}

func TestSwarmIncidents(t *testing.T) {
	runSwarm(t, DrawIncidents, "midflush", "promote", "resync", "late",
		"flush before operation", "flush before probe", "flush in handshake", "break before probe", "break after probe",
		"marker rewritten", "excused lease", "rejected takeover",
		"quarantine restart", "quarantine failover", "quarantine data_loss", "quarantine clock_jump", "quarantine new_marker")
}

func TestSwarmFair(t *testing.T) {
	runSwarm(t, DrawFair,
		"config[]", "config[fenced]", "config[fair]", "config[fair+fenced]",
		"notification", "notification lost", "no subscriber", "subscription denied",
		"waiter leaves", "waiter served after faults", "writer behind a waiter", "writer without Fair", "close during wait",
		"readers overlap", "readers overlap in a process", "reader behind a writer",
		"reader restored", "reader granted in quarantine", "reader outlives rolling restart",
		"semaphore full", "semaphore checked", "arrival order checked", "close checked")
}

func TestSwarmRestores(t *testing.T) {
	runSwarm(t, DrawRestores, "race", "raced", "bare majority survived", "freed lease ended")
}

// Each plan has 12 or 48 waiters for a lease that loses a minority of its bare majority.
func TestSwarmAwaited(t *testing.T) {
	draw := func(seed uint64) Plan {
		d := dice(mix(seed)).on(forRestores)
		p := Plan{
			Seed: seed, Timely: true, Keeping: true, Restores: true, Keys: 1, Workers: 1,
			Nodes: pick(&d, 3, 5), Clients: 1 + pick(&d, manyWaiters, 4*manyWaiters),
			Fair: d.chance(0.2), Fenced: d.chance(0.5), Zones: d.chance(0.3),
			Far: pick(&d, 300*time.Microsecond, 2*time.Millisecond, 5*time.Millisecond),
			TTL: 10007 * time.Millisecond, MaxTTL: 10007 * time.Millisecond,
		}
		p.Near, p.Weather.Delay = pick(&d, 100*time.Microsecond, p.Far), p.Far/10
		return p
	}
	n := max(1, seedCount(swarmSeeds)/50) // these schedules are much longer than the others
	if sum := runSeeds(t, draw, n); sum.schedules >= 30 {
		sum.require(t, "waiters in Acquire", "waiters that keep trying")
	}
}

func TestSwarmProgress(t *testing.T) {
	n := seedCount(400) // these schedules are longer than the others
	if sum := runSeeds(t, DrawProgress, n); sum.schedules >= 400 {
		sum.require(t, "overload checked", "minority checked", "slow client checked", "deadline passed",
			"readers overlap in a process", "reader behind a writer", "semaphore full", "restart", "outage", "stop", "cut", "wipe")
	}
}

// runSeeds runs n plans of draw, or until one fails. Split votes are retried at random, so
// docs/safety.md bounds only the rate of runs in which time runs out before a caller wins a free key.
func runSeeds(t *testing.T, draw func(uint64) Plan, n int) (sum summary) {
	said := time.Now()
	allowed := 0 // a single seed must reproduce its failure
	if n > 1 {
		allowed = 2 + n/10_000
	}
	for seed := *start; seed < *start+uint64(n); seed++ {
		r := Run(t, draw(seed))
		sum.add(r)
		outOfTime := len(r.Violations) == 1 && strings.HasSuffix(r.Violations[0], "(out of time: true)")
		if outOfTime && allowed > 0 {
			allowed--
			t.Logf("seed %d has no winner; %d more are allowed", seed, allowed)
		} else if len(r.Violations) > 0 {
			report(t, draw(seed), r)
			break
		}
		if time.Since(said) > time.Minute {
			said = time.Now()
			t.Log(sum.String())
		}
	}
	t.Log(sum.String())
	return sum
}

// runSwarm runs the plans of draw. A long run must include the given events, and the
// kinds of fault that every workload has. With Mixed, it must include all kinds.
func runSwarm(t *testing.T, draw func(uint64) Plan, events ...string) {
	if sum := runSeeds(t, draw, seedCount(swarmSeeds)); sum.schedules >= 1000 {
		mixed := draw(*start).Mixed
		for name, k := range kinds {
			if !k.scripted && (mixed || !k.fairOnly && !k.incidentOnly && name != "race" && name != "raced") {
				events = append(events, name)
			}
		}
		sum.require(t, events...)
		if sum.beside == 0 {
			t.Errorf("no concurrent batches on a connection in %d schedules", sum.schedules)
		}
	}
}

// report fails the test with the violations in r and logs how to reproduce
// them.
func report(t *testing.T, p Plan, r Result) {
	t.Helper()
	t.Errorf("seed %d:\n\t%s", p.Seed, strings.Join(r.Violations, "\n\t"))
	t.Logf("to reproduce: go test ./test/sim -run %s -sim.seeds 1 -sim.start %d -sim.log", t.Name(), p.Seed)
	if !*shorter {
		return
	}
	short := Shorten(t, p)
	short.Verbose = true
	r = Run(t, short)
	t.Logf("minimized script (go test ./test/sim -run TestScript -sim.script FILE):\n%s\tviolations:\n\t%s", short, strings.Join(r.Violations, "\n\t"))
	if *verbose {
		for _, s := range r.Log {
			fmt.Println(s)
		}
	}
}

// A summary accumulates statistics over many runs.
type summary struct {
	schedules, grants, events, beside int

	ops    [backend.OpRelease + 1]int
	time   time.Duration
	faults map[string]int
	traces map[uint64]struct{}
	began  time.Time
}

func (s *summary) add(r Result) {
	if s.traces == nil {
		s.traces, s.faults, s.began = map[uint64]struct{}{}, map[string]int{}, time.Now()
	}
	s.schedules++
	s.grants += r.Grants
	s.events += r.Events
	s.beside += r.Beside
	s.time += r.Time
	for kind, n := range r.Ops {
		s.ops[kind] += n
	}
	s.traces[r.Trace] = struct{}{}
	for kind, n := range r.Faults {
		s.faults[kind] += n
	}
}

// require fails the test unless each of the events has occurred.
func (s *summary) require(t *testing.T, events ...string) {
	t.Helper()
	for _, name := range events {
		if s.faults[name] == 0 {
			t.Errorf("no fault of kind %s in %d schedules", name, s.schedules)
		}
	}
}

func (s *summary) String() string {
	var faults []string
	for _, kind := range slices.Sorted(maps.Keys(s.faults)) {
		faults = append(faults, fmt.Sprint(kind, " ", s.faults[kind]))
	}
	var ops []string
	for kind, n := range s.ops {
		ops = append(ops, fmt.Sprint(backend.OpKind(kind), " ", n))
	}
	return fmt.Sprintf("%d schedules, %.1f simulated hours, %d events, %d grants, %d concurrent batches, operations: %s, %d distinct traces, %.0f schedules per minute; faults: %s",
		s.schedules, s.time.Hours(), s.events, s.grants, s.beside, strings.Join(ops, ", "), len(s.traces),
		float64(s.schedules)/time.Since(s.began).Minutes(), strings.Join(faults, ", "))
}

// Runs must be reproducible from their seed.
func TestSameSeedSameTrace(t *testing.T) {
	n := uint64(min(seedCount(400), scaled(400)))
	for seed := *start; seed < *start+n; seed++ {
		plans := []Plan{Draw(seed), DrawCallers(seed), DrawFair(seed)}
		if seed%4 == 0 { // keep the test short
			plans = append(plans, DrawIncidents(seed))
		}
		for i, p := range plans {
			if p.Callers && p.Workers == 1 {
				continue // it has calls with several keys, whose goroutines the Go scheduler orders
			}
			if p.Mixed && (p.Mix.Semaphore > 0 || seed%2 != 0) {
				continue // the same applies to the slots of a semaphore
			}
			if p.Mixed && slower > 1 {
				continue // the race detector shuffles readers, and a subscription and a lane that dial together
			}
			startsLate := slices.ContainsFunc(p.Faults, func(f Fault) bool { return f.Kind == "late" })
			if startsLate && p.Workers > 1 {
				continue // its first calls wake together, and race to reconnect to nodes that are down
			}
			if a, b := Run(t, p), Run(t, p); a.Trace != b.Trace {
				t.Errorf("seed %d, plan %d: %x, then %x", seed, i, a.Trace, b.Trace)
			}
		}
	}
}

// TestMain uses one CPU, because the driver and the other goroutines alternate
// anyway. It raises GOGC only moderately: a Locker's pooled objects survive
// until the second collection, so at 400 the heap would grow without bound.
func TestMain(m *testing.M) {
	runtime.GOMAXPROCS(1)
	debug.SetGCPercent(150)
	os.Exit(m.Run())
}
