package sim

import (
	"testing"
	"time"
)

func TestSwarmSlowNode(t *testing.T) {
	n := max(1, seedCount(swarmSeeds)/10) // these schedules are longer than the others
	if sum := runSeeds(t, drawSlowNode, n); sum.schedules >= 100 {
		sum.require(t, "batch follows", "acquire after release")
	}
}

func TestSlowNodeRunsAreReproducible(t *testing.T) {
	for seed := range uint64(scaled(60)) {
		p := drawSlowNode(seed)
		if a, b := Run(t, p), Run(t, p); a.Trace != b.Trace {
			t.Errorf("seed %d: %x, then %x", seed, a.Trace, b.Trace)
		}
	}
}

// drawSlowNode returns a plan in which a nearby node becomes slow, while several workers of
// each client take turns with one key. Half of the plans have other faults too.
func drawSlowNode(seed uint64) Plan {
	p, d := Draw(seed), dice(mix(seed)).on(forSlowNode)
	p.TTL = 503 * time.Millisecond
	p.MaxTTL, p.MaxHold, p.Timeout = p.TTL, 0, 60*time.Millisecond
	p.Near, p.Far = 100*time.Microsecond, 200*time.Microsecond
	p.Clients, p.Nodes, p.Workers = 2, pick(&d, 3, 3, 5), 6
	p.Unidentified = min(p.Unidentified, p.Nodes)
	p.Acts, p.Think, p.Long, p.Length = 8, 4*time.Millisecond, 0.03, time.Second
	p.Fair = d.chance(0.3)
	p.Weather, p.Faults = Weather{Delay: 100 * time.Microsecond}, nil
	if d.chance(0.5) {
		p.Weather = drawWeather(&d, p.Timeout)
		p.Faults = drawFaults(&p)
		if d.chance(0.3) {
			p.addIncidents(&d)
		}
	}
	p.Faults = append(p.Faults, Fault{
		Kind: "delay", Client: -1, Node: d.below(p.Nodes),
		At: d.between(2*time.Millisecond, 20*time.Millisecond), For: p.Length, Size: d.between(p.Timeout/6, p.Timeout),
	})
	return p
}
