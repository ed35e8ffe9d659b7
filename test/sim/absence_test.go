package sim

import (
	"slices"
	"testing"
	"time"
)

func TestSwarmAbsence(t *testing.T) {
	if sum := runSeeds(t, drawAbsence, seedCount(500)); sum.schedules >= 500 {
		sum.require(t, "lease after shortened quarantine", "pause", "suspend", "cut", "slow", "slowed", "leap", "back",
			"quarantine restart", "quarantine failover", "quarantine data_loss")
	}
}

// drawAbsence returns a plan in which the last client is halted or cut off
// while a majority loses its data. It returns before or after the quarantine has ended.
func drawAbsence(seed uint64) Plan {
	p, d := Draw(seed), dice(mix(seed)).on(forAbsence)
	p.TTL = pick(&d, 503*time.Millisecond, 987*time.Millisecond, 2503*time.Millisecond, 2503*time.Millisecond)
	p.MaxTTL, p.MaxHold, p.Timeout = p.TTL+pick(&d, 0, 0, d.between(0, p.TTL)), 0, 0
	p.Weather = drawWeather(&d, p.nodeTimeout(p.TTL))
	p.addIncidents(&d)
	p.Unmarked, p.Initialized, p.Keys, p.Workers = false, false, 1, 1
	p.Skew = pick(&d, 0, min(p.Skew, firstTolerance/2), p.Skew)

	quarantine := p.quarantine()
	leaves := d.between(50*time.Millisecond, p.TTL)
	loss := leaves + d.about(time.Millisecond, 2*quarantine)
	returns := loss + pick(&d, d.between(0, p.MaxTTL), d.between(0, quarantine), d.between(quarantine, 2*quarantine))
	p.Acts, p.Length = 10+d.below(10), returns+quarantine
	p.Think = p.Length / time.Duration(p.Acts)

	p.Faults = slices.DeleteFunc(drawFaults(&p), func(Fault) bool { return d.chance(0.5) })
	p.Faults = append(p.Faults, Fault{Kind: pick(&d, "pause", "suspend", "cut"), Node: -1, Client: p.Clients - 1, At: leaves, For: returns - leaves})
	name, steps := pick(&d, "wipe", "wipe", "flush", "promote", "resync"), pick(&d, "", "", "", "leap", "leap", "back", "back and leap")
	stepped := d.between(loss, returns)
	size := pick(&d, d.about(10*time.Millisecond, firstTolerance), d.between(stepTolerance, quarantine)).Truncate(time.Millisecond)
	for n := range pick(&d, majority(p.Nodes), p.Nodes) {
		f := Fault{Kind: name, Node: n, Client: -1, At: loss}
		kinds[name].draw(&d, &p, &f)
		p.Faults = append(p.Faults, f)
		if steps == "back and leap" { // a slow clock is corrected
			p.Faults = append(p.Faults, Fault{Kind: "back", Node: n, Client: -1, At: pick(&d, 0, loss), Size: size})
			p.Faults = append(p.Faults, Fault{Kind: "leap", Node: n, Client: -1, At: stepped, Size: size})
		} else if steps != "" {
			p.Faults = append(p.Faults, Fault{Kind: steps, Node: n, Client: -1, At: stepped, Size: size})
		}
	}
	if p.Durable && !p.Sentinel {
		p.Faults = withoutRestartsOfCopies(p.Faults)
	}
	return p
}
