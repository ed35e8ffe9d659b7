package sim

import (
	"slices"
	"time"
)

// DrawIncidents is like Draw, but adds flushes, promotions and steps of node clocks,
// often on several nodes at once, and clients that start after them. Some plans use
// the workload of DrawCallers.
func DrawIncidents(seed uint64) Plan {
	p, d := Draw(seed), dice(mix(seed)).on(forIncidents)
	if d.chance(0.25) {
		p = DrawCallers(seed)
	}
	p.addIncidents(&d)
	return p
}

// addIncidents replaces p's faults with those of DrawIncidents, and adjusts the settings to them.
func (p *Plan) addIncidents(d *dice) {
	p.Timely, p.Unidentified = true, 0
	p.Nodes = pick(d, 1, 1, 1, 2, 3, 3, 3, 3, 3, 4, 5)
	p.Clients, p.Workers = min(p.Clients, 4), min(p.Workers, 3)
	p.Fenced, p.Sentinel = d.chance(0.5), d.chance(0.2)
	switch d.below(5) {
	case 2, 3:
		p.Initialized = true
	case 4:
		p.Unmarked = !p.Callers
	}
	if d.chance(0.15) {
		p.FirstMaxTTL = p.MaxTTL + d.between(time.Second, 4*time.Second)
	}
	p.Skew = pick(d, 0, d.about(time.Microsecond, firstTolerance/2), d.about(time.Microsecond, firstTolerance/2), p.clockError()/2)
	if d.chance(0.25) {
		p.Weather.Lost, p.Weather.Mute = 0.2*d.share(), 0.2*d.share()
	}

	// Some workloads must outlast a quarantine, to use the nodes as soon as it ends.
	busy := time.Duration(p.Acts) * (p.Think + p.beat()/2)
	if p.Callers {
		busy = p.Length / 2
	} else if p.Unmarked || d.chance(0.4) {
		p.Acts, p.Length = 4+d.below(5), d.between(p.quarantine()*5/4, p.quarantine()*5/2)
		p.Think = p.Length / time.Duration(p.Acts)
		busy = p.Length
	}
	p.Faults = drawFaults(p)
	for range pick(d, 0, 1, 1, 1, 2, 2, 3, 4) {
		p.Faults = append(p.Faults, drawIncident(d, p, d.about(time.Millisecond, min(busy, p.Length)))...)
	}
	if p.Durable && !p.Sentinel {
		p.Faults = withoutRestartsOfCopies(p.Faults)
	}
}

// drawIncident returns faults that make one node, a majority or all nodes lose
// locks at about the given time.
func drawIncident(d *dice, p *Plan, at time.Duration) (faults []Fault) {
	name := pick(d, "flush", "flush", "midflush", "midflush", "promote", "promote", "promote", "resync", "leap", "leap", "leap", "back", "wipe", "stale")
	if name == "stale" && p.Durable {
		name = "restart" // a durable node that restarts with its marker is trusted
	}
	first, spread := d.below(p.Nodes), pick(d, 0, time.Millisecond, p.beat()/4)
	for i := range pick(d, 1, majority(p.Nodes), p.Nodes) {
		f := Fault{Kind: name, Node: (first + i) % p.Nodes, Client: -1, At: at + d.between(0, spread)}
		if name != "leap" && name != "back" {
			kinds[name].draw(d, p, &f)
			faults = append(faults, f)
			continue
		}
		f.Size = pick(d, d.between(time.Millisecond, 3*stepTolerance), d.between(stepTolerance, stepTolerance+p.beat()), d.between(time.Second, 8*time.Second)).Truncate(time.Millisecond)
		faults = append(faults, f)
		if d.chance(0.2) { // the clock is corrected
			f.Kind, f.At = map[string]string{"leap": "back", "back": "leap"}[name], f.At+d.about(time.Millisecond, 2*p.beat())
			faults = append(faults, f)
		}
	}
	if d.chance(0.4) { // a client starts afterward
		down := pick(d, 0, d.between(0, at))
		wait := pick(d, d.about(time.Millisecond, p.beat()), d.about(time.Millisecond, p.quarantine()))
		faults = append(faults, Fault{Kind: "late", Node: -1, Client: d.below(p.Clients), At: down, For: at - down + wait})
	}
	return faults
}

// withoutRestartsOfCopies removes the restarts of nodes that have loaded a stale
// copy. A restart clears the replication ID. If no client has replaced the marker
// by then, nothing shows that a durable node has lost keys.
func withoutRestartsOfCopies(faults []Fault) []Fault {
	return slices.DeleteFunc(slices.Clone(faults), func(f Fault) bool {
		return (f.Kind == "restart" || f.Kind == "outage") && slices.ContainsFunc(faults, func(g Fault) bool {
			return (g.Kind == "promote" || g.Kind == "resync") && g.Node == f.Node && g.At <= f.At
		})
	})
}

// staleCopy picks how long a replica has been missing writes.
func staleCopy(d *dice, p *Plan, f *Fault) {
	f.Size = pick(d, d.about(time.Microsecond, p.beat()), d.between(0, 2*p.quarantine()))
}

// overlap is like staleCopy, and also picks how long the old master keeps serving.
func overlap(d *dice, p *Plan, f *Fault) {
	staleCopy(d, p, f)
	f.For = pick(d, 0, d.between(0, p.MaxTTL-p.TTL), p.MaxTTL-p.TTL)
}

// longestOverlap returns the longest time for which a node has two masters.
func (p *Plan) longestOverlap() (longest time.Duration) {
	for _, f := range p.Faults {
		if f.Kind == "promote" {
			longest = max(longest, f.For)
		}
	}
	return longest
}

// longestTTL returns the longest TTL that a random workload uses. Together with
// any overlap of two masters, it must fit within MaxTTL.
func (p *Plan) longestTTL() time.Duration {
	return max(min(p.TTL, p.MaxTTL), p.MaxTTL-p.longestOverlap())
}

// connectLimit returns how long c's first connections may take. If it is halted before they end, it tries twice.
func (c *client) connectLimit() time.Duration {
	p, limit := &c.world.plan, dialTimeout
	if !p.bestEffort {
		limit += 5 * p.limit() // round trips for the marker
	}
	halts := func(f Fault) bool { return f.Client == c.place && (f.Kind == "pause" || f.Kind == "suspend") }
	if slices.ContainsFunc(p.Faults, func(f Fault) bool { return halts(f) && f.At < c.born+limit }) {
		return 2 * limit
	}
	return limit
}

// maxTTL returns the Config.MaxTTL of the client with the given index.
func (p *Plan) maxTTL(client int) time.Duration {
	if client == 0 {
		return max(p.MaxTTL, p.FirstMaxTTL)
	}
	return p.MaxTTL
}

// quarantine returns the longest quarantine that any client imposes.
func (p *Plan) quarantine() time.Duration { return p.quarantineFor(p.maxTTL(0)) }

// quarantineFor returns the documented length of a quarantine for maxTTL.
func (p *Plan) quarantineFor(maxTTL time.Duration) time.Duration {
	q := (maxTTL + maxTTL/100 + 2*time.Millisecond + time.Second - 1).Truncate(time.Second) + time.Second
	if p.Fenced {
		return max(q, 5*time.Second)
	}
	return q
}

// clocksOutrunLostCounters reports whether a quarantine, less any overlap of two
// masters, exceeds twice the largest clock error plus one second. Forward steps of
// nodes do not count, because clients propose the fencing tokens.
func (p *Plan) clocksOutrunLostCounters() bool {
	var worst time.Duration
	steps := map[[2]int]time.Duration{}
	for _, f := range p.Faults {
		if f.Kind == "back" || f.Kind == "ahead" || f.Kind == "behind" {
			who := [2]int{f.Node, f.Client}
			steps[who] += f.Size
			worst = max(worst, steps[who])
		}
	}
	return p.quarantineFor(p.MaxTTL)-p.longestOverlap() > 2*(p.Skew+worst)+time.Second
}
