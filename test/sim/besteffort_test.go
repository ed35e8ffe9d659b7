package sim

import (
	"slices"
	"testing"
	"time"
)

func TestSwarmBestEffort(t *testing.T) {
	if sum := runSeeds(t, drawBestEffort, seedCount(1000)); sum.schedules >= 1000 {
		sum.require(t, "config[besteffort]", "config[fair+besteffort]", "unidentified",
			"restart", "wipe", "stale", "flush", "promote", "resync", "leap", "cut", "pause", "crash",
			"readers overlap", "semaphore full", "arrival order checked", "rejected takeover", "job skipped", "bare majority survived",
			"two holders", "overlap ended by extension", "second holder checked", "earlier holder cut off")
	}
}

// drawBestEffort returns a plan of another workload with Config.BestEffort. In about half
// of the plans, nodes lose data or fail over.
func drawBestEffort(seed uint64) Plan {
	d := dice(mix(seed)).on(forBestEffort)
	p := pick(&d, Draw, Draw, Draw, DrawCallers, DrawFair, DrawFair, DrawFair, drawJobs)(seed)
	hasJobs := p.schedule.hold() > 0
	p.bestEffort, p.Timely, p.Keeping = true, true, hasJobs || d.chance(0.45)
	p.Fenced, p.Durable, p.Unmarked, p.Initialized, p.FirstMaxTTL = false, false, false, false, 0
	p.Restores = p.Keeping && !hasJobs && d.chance(0.15)
	if !p.Mixed && !p.Callers {
		p.Fair = d.chance(0.3)
	}
	p.Unidentified = 0
	if d.chance(0.15) {
		p.Unidentified = 1 + d.below(p.Nodes)
	}
	if p.Keeping {
		p.Faults = slices.DeleteFunc(p.Faults, func(f Fault) bool { return kinds[f.Kind].breaks != nothing || hasJobs && f.damagesRecords() })
		return p
	}
	p.Long, p.Faults = max(p.Long, pick(&d, 0, 0.7)), drawFaults(&p)
	busy := min(p.Length, time.Duration(p.Acts)*(p.Think+p.beat()/2))
	for range 1 + d.below(3) {
		p.Faults = append(p.Faults, drawIncident(&d, &p, d.about(time.Millisecond, busy))...)
	}
	return p
}
