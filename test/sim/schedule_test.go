package sim

import (
	"slices"
	"testing"
	"time"
)

func TestSwarmJobs(t *testing.T) {
	if sum := runSeeds(t, drawJobs, seedCount(swarmSeeds)); sum.schedules >= 1000 {
		sum.require(t, "job retried", "job skipped", "job failed", "job interrupted", "job crashed", "notice given",
			"crash", "pause", "cut", "wipe", "flush", "promote", "leap", "back", "quarantine clock_jump")
	}
}

// drawJobs returns a plan with a schedule, in which at most a minority of nodes damages records.
func drawJobs(seed uint64) Plan {
	p, d := Draw(seed), dice(mix(seed)).on(forSchedule)
	p.Timely, p.MaxHold, p.Workers = true, 0, min(p.Workers, 2)
	p.Fair, p.Zones = d.chance(0.3), d.chance(0.5)
	p.Far = min(p.Far, p.nodeTimeout(p.TTL)/25)
	p.Near = min(p.Near, p.Far)
	hold := d.about(100*time.Millisecond, 5*time.Second).Truncate(time.Millisecond)
	*pick(&d, &p.schedule.once, &p.schedule.once, &p.schedule.ensure) = max(hold, 100*time.Millisecond)
	p.schedule.notice = pick(&d, 0, d.between(p.TTL/10, p.TTL/2))
	p.Think, p.Length = 2*hold, 2*hold*time.Duration(p.Acts)
	p.Faults = drawFaults(&p)
	if d.chance(0.4) {
		p.addIncidents(&d)
	}
	for range d.below(3) { // a host is cut off just as a tick begins
		p.Faults = append(p.Faults, Fault{
			Kind: pick(&d, "cut", "mute", "deafen"), Node: pick(&d, -1, d.below(p.Nodes)), Client: d.below(p.Clients),
			At: 2*hold*time.Duration(d.below(p.Acts)) + d.between(0, 8*p.Far), For: d.between(hold/2, 2*hold),
		})
	}
	p.Faults = slices.DeleteFunc(p.Faults, func(f Fault) bool { return f.damagesRecords() && f.Node >= p.Nodes-majority(p.Nodes) })
	return p
}
