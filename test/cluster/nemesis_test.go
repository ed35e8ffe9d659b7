package cluster

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/nodes"
	"github.com/quorumlock/quorumlock/test/cluster/client"
)

var (
	nemesisFor     = flag.Duration("nemesis.for", 12*time.Second, "duration of fault injection; raise -timeout for long runs")
	nemesisSeed    = flag.Uint64("nemesis.seed", 0, "seed for choosing faults; 0 picks a random seed")
	nemesisBackend = flag.String("nemesis.backend", "", "backend to test: processes, containers or compose (default all)")
)

// TestNemesis injects random faults, for half of -nemesis.for with durable
// nodes and for half with non-durable nodes. Compose runs only the durable
// half. The seed fixes the random numbers, but the resulting faults also depend
// on timing.
func TestNemesis(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	seed := *nemesisSeed
	if seed == 0 {
		seed = rand.Uint64()
	}
	for _, name := range []string{onProcesses, onContainers, onCompose} {
		if *nemesisBackend != "" && *nemesisBackend != name {
			continue
		}
		t.Run(name, func(t *testing.T) {
			all := backends[name](t)
			b := all[seed%uint64(len(all))]
			for _, durable := range []bool{true, false} {
				if name == onCompose && !durable {
					continue
				}
				t.Run(fmt.Sprintf("durable=%v", durable), func(t *testing.T) { runNemesis(t, b, durable, seed) })
			}
		})
	}
}

// A nemesis injects random faults into a scenario.
type nemesis struct {
	*scenario
	rng    *rand.Rand
	active []*fault
	begun  map[string]int // injected faults, by kind
	seen   map[string]int // observed effects of faults, by kind
	// recoveringUntil holds, for each node, the time until which it may still be
	// quarantined after a fault.
	recoveringUntil []time.Duration
}

// A fault is an injected failure that stays active until its end function is
// called.
type fault struct {
	kind  string
	node  int // index of the node, or -1 if the fault affects only process p
	p     *process
	until time.Duration
	end   func()
}

func runNemesis(t *testing.T, b backend, durable bool, seed uint64) {
	length := *nemesisFor / 2
	t.Logf("go test -run TestNemesis -nemesis.backend %s -nemesis.seed %d -nemesis.for %v", b.name, seed, *nemesisFor)
	s := newScenario(t, "nemesis", b, durable, length)
	s.report.Seed = seed
	n := &nemesis{
		scenario: s, rng: rand.New(rand.NewPCG(seed, 1)), begun: map[string]int{}, seen: map[string]int{},
		recoveringUntil: make([]time.Duration, len(s.nodes)),
	}
	for i := range 6 {
		n.start(1, 2, n.settings(i))
	}
	n.progress(20)
	for end := client.Now() + length; client.Now() < end; {
		n.runFor(n.upTo(250 * time.Millisecond))
		n.expire(client.Now())
		n.act()
	}
	n.expire(never)
	n.inject(n.nodes, nodes.Heal)
	n.progress(50)
	v := n.judge()
	n.count()
	n.checkVerdict(v)
}

const never = 1 << 62

// settings returns a function that configures the ith client process. Some
// processes get skewed clocks. Durable nodes tolerate any wall clock error. If
// nodes can lose data, fencing tokens are ordered only while clocks are
// accurate to 0.75 s (see redlock/internal/fencemodel/PROOFS.md), so the step
// must be smaller than that.
func (n *nemesis) settings(i int) func(*client.Settings) {
	step := -time.Minute
	if !n.durable {
		step = -time.Second / 2
	}
	return func(c *client.Settings) {
		c.Hold = ttl / 10
		switch i % 6 {
		case 0:
			c.Rate = 0.996
		case 1:
			c.Rate = 1.004
		case 2:
			c.Rate, c.Step = 1, step
		case 3:
			c.Hold = ttl
		}
	}
}

func (n *nemesis) upTo(d time.Duration) time.Duration { return time.Duration(n.rng.Int64N(int64(d))) }

// begin registers f as active for 50 ms plus a random duration of up to
// longest.
func (n *nemesis) begin(f fault, longest time.Duration) {
	f.until = client.Now() + 50*time.Millisecond + n.upTo(longest)
	n.begun[f.kind]++
	n.active = append(n.active, &f)
}

// expire heals the faults whose duration has elapsed.
func (n *nemesis) expire(now time.Duration) {
	n.active = slices.DeleteFunc(n.active, func(f *fault) bool {
		if f.until > now {
			return false
		}
		f.end()
		return true
	})
}

// act injects a random node, client or network fault.
func (n *nemesis) act() {
	switch n.rng.IntN(10) {
	case 0, 1, 2:
		n.actOnNode()
	case 3:
		n.actOnClient()
	default:
		n.actOnLinks()
	}
}

// healthyNodes returns the indexes of the nodes that are neither faulted nor
// recovering.
func (n *nemesis) healthyNodes() (well []int) {
	now := client.Now()
	for i := range n.nodes {
		if n.recoveringUntil[i] <= now && !slices.ContainsFunc(n.active, func(f *fault) bool { return f.node == i }) {
			well = append(well, i)
		}
	}
	return well
}

// victim picks a healthy node to fault and the fault's maximum duration. If the
// fault would leave no healthy majority, it usually returns false, but allows a
// short fault one time in eight.
func (n *nemesis) victim() (node int, longest time.Duration, ok bool) {
	well := n.healthyNodes()
	reckless := n.rng.IntN(8) == 0
	switch {
	case len(well) == 0:
		return 0, 0, false
	case len(well) > 3:
		longest = 3 * time.Second
	case reckless:
		longest = time.Second
	default:
		return 0, 0, false
	}
	return well[n.rng.IntN(len(well))], longest, true
}

// count adds the fault counts to the report. It fails the test if a kind of
// fault was injected at least ten times but never observed.
func (n *nemesis) count() {
	for _, p := range n.clients {
		for _, l := range p.links {
			t := l.Tally()
			for kind, happened := range map[string]int{
				"cut": t.Cut + t.Refused, "hole": t.Swallowed, "hold": t.Held, "late": t.Late, "lag": t.Lagged, "lose": t.Lost, "mute": t.Muted,
			} {
				n.seen[kind] += happened
			}
		}
	}
	for _, kind := range slices.Sorted(maps.Keys(n.begun)) {
		n.noteFault("%s %d", kind, n.begun[kind])
		const often = 10
		if n.begun[kind] >= often && n.seen[kind] == 0 {
			n.Errorf("fault %q was injected %d times but never observed", kind, n.begun[kind])
		}
	}
}
