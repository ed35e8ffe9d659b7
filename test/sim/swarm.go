package sim

import (
	"maps"
	"slices"
	"time"
)

// drawFaults picks a random subset of the fault kinds that p allows and returns
// random faults of those kinds.
func drawFaults(p *Plan) []Fault {
	d := dice(mix(p.Seed)).on(forFaults)
	var names []string // the kinds enabled for this plan
	for _, name := range slices.Sorted(maps.Keys(kinds)) {
		k := kinds[name]
		switch {
		case k.scripted, k.incidentOnly, k.fairOnly && !p.Fair, k.breaks == timing && p.Timely:
			continue
		case k.breaks == durable && (p.Durable || !p.Timely):
			continue // after data loss, the order of fencing tokens depends on bounded drift
		}
		weight := k.often
		if weight == 0 {
			weight = 1
		}
		if d.chance(0.35 * weight) {
			names = append(names, name)
		}
	}
	if len(names) == 0 {
		return nil
	}
	// Inject faults while the workload is likely to be running.
	end := min(p.Length, time.Duration(p.Acts)*(p.Think+p.beat()/4+time.Duration(p.Long*float64(p.beat())*2)))
	var faults []Fault
	stepped := map[[2]int]bool{} // step each clock at most once, to stay within clockError
	for range pick(&d, 0, 1, 2, 3, 4, 6, 8, 12) {
		name := pick(&d, names...)
		k := kinds[name]
		f := Fault{Kind: name, Node: -1, Client: -1, At: d.about(500*time.Microsecond, end)}
		if d.chance(0.1) {
			f.At = d.between(0, 2*time.Millisecond)
		}
		if k.target&aNode != 0 {
			f.Node = d.below(p.Nodes)
		}
		if k.target&aClient != 0 {
			f.Client = d.below(p.Clients)
		}
		if k.draw != nil {
			k.draw(&d, p, &f)
		} else {
			f.For = d.about(time.Millisecond, 3*p.beat())
		}
		if k.target != aLink && f.For == 0 {
			if who := [2]int{f.Node, f.Client}; stepped[who] {
				continue
			} else {
				stepped[who] = true
			}
		}
		faults = append(faults, f)
	}
	return faults
}
