package sim

import (
	"testing"
	"time"
)

func TestSwarmDistant(t *testing.T) {
	n := max(1, seedCount(swarmSeeds)/25) // these schedules are much longer than the others
	if sum := runSeeds(t, drawDistant, n); sum.schedules >= 60 {
		sum.require(t, "full pipeline", "full pipeline broken")
	}
}

// drawDistant returns a plan whose clients keep many batches in flight, and lose some
// connections meanwhile.
func drawDistant(seed uint64) Plan {
	p, d := Draw(seed), dice(mix(seed)).on(forPipeline)
	p.TTL = 2503 * time.Millisecond
	p.MaxTTL, p.MaxHold, p.Timeout = p.TTL, 0, 400*time.Millisecond
	p.Near = pick(&d, 10*time.Millisecond, 20*time.Millisecond, 70*time.Millisecond)
	p.Far = p.Near * 5 / 4
	p.Acts, p.Think, p.Long, p.Length = 2, p.Near/2, 0.03, time.Second
	p.Weather = drawWeather(&d, p.Near)
	// A connection must last long enough to fill up.
	p.Weather.Lost, p.Weather.Mute = 0.01*d.share(), 0.01*d.share()
	p.Fair = d.chance(0.2)
	p.Clients, p.Nodes = 2, pick(&d, 1, 3)
	p.Unidentified = min(p.Unidentified, p.Nodes)
	p.Faults = drawFaults(&p)
	if d.chance(0.3) {
		p.addIncidents(&d)
	}
	p.Workers = 128 // half of them have their own keys
	if d.chance(0.5) {
		p.Faults = append(p.Faults, Fault{Kind: "forget", Node: -1, Client: 0, At: d.between(2*p.Near, 5*p.Near)})
	}
	return p
}
