package sim

import (
	"strings"
	"time"
)

// A Mix is a workload of writers, readers and semaphores. Each field is the
// probability that a call has the given property.
type Mix struct {
	Reads     float64 // it asks for a shared lease, if its client has Config.Fair
	Semaphore float64 // it asks for one of Plan.Slots slots
	Patient   float64 // it has no deadline, and must succeed after the faults end
	Closes    float64 // its Locker is closed while it waits or holds the lease
}

// DrawFair returns a random plan with Mixed set. The plans cover all combinations
// of Fair and Fenced, and the faults of Draw and DrawIncidents.
func DrawFair(seed uint64) Plan {
	p, d := Draw(seed), dice(mix(seed)).on(forFair)
	p.Mixed, p.Fair = true, d.chance(0.8)
	p.Fenced = p.Fenced && d.chance(0.625) // half of all plans
	p.Nodes = pick(&d, 1, 2, 3, 3, 3, 3, 3, 3, 3, 4, 5)
	p.Clients = pick(&d, 2, 2, 2, 3, 3, 3, 4)
	p.Workers = pick(&d, 1, 1, 1, 1, 2, 2, 3)
	p.Acts, p.Keys = 1+d.below(3), pick(&d, 1, 1, 1, 2)
	p.Think /= 4
	p.Unidentified = min(p.Unidentified, p.Nodes)
	p.Slots = pick(&d, 1, 2, 2, 3)
	p.Mix = Mix{Semaphore: pick(&d, 0, 0, 0.5, 1), Patient: pick(&d, 0, 0, 0.2, 0.6), Closes: pick(&d, 0, 0, 0, 0.2)}
	if p.Fair {
		p.Mix.Reads, p.Mix.Semaphore = pick(&d, 0, 0.4, 0.6, 0.8), pick(&d, 0, 0, 0, p.Mix.Semaphore, p.Mix.Semaphore)
		p.Unfair = pick(&d, 0, 0, 0, 1, d.below(p.Clients))
	}
	if p.TTL > p.beat() {
		p.Mix.Patient = 0 // waiting for such a lease to expire takes many events
	}
	rolling := p.Fair && d.chance(0.06)
	if rolling {
		p.TTL, p.MaxTTL, p.MaxHold, p.Timeout = 987*time.Millisecond, 987*time.Millisecond, 0, 0
		p.Timely, p.Durable, p.Unidentified = true, false, 0
		p.Skew = min(p.Skew, p.clockError()/2)
	}
	if d.chance(0.4) {
		p.addIncidents(&d)
	} else {
		p.Faults = drawFaults(&p)
	}
	if rolling {
		p.addRollingRestart(&d)
	}
	return p
}

// addRollingRestart restarts one node after another without its data, while
// readers hold their leases. Usually there is time to restore a lease on each node.
func (p *Plan) addRollingRestart(d *dice) {
	gap := p.quarantine() + pick(d, p.TTL, p.TTL, d.between(-p.TTL, p.TTL))
	at := d.about(10*time.Millisecond, p.TTL)
	p.Unmarked = false
	for i := range p.Nodes {
		p.Faults = append(p.Faults, Fault{Kind: "wipe", Node: i, Client: -1, At: at, For: d.about(time.Millisecond, p.TTL/4)})
		at += gap
	}
	p.Mix = Mix{Reads: 0.7}
	p.Acts, p.Think, p.Workers, p.Unfair = 1, 10*time.Millisecond, min(p.Workers, 2), min(p.Unfair, 1)
	p.ReadFor = at - gap + 2*p.TTL
	p.Length = p.ReadFor
}

// isFair reports whether the client with the given index sets Config.Fair.
func (p *Plan) isFair(client int) bool { return p.Fair && client >= p.Unfair }

// options names the combination of Fair, Fenced and BestEffort, as a key of Result.Faults.
func (p *Plan) options() string {
	var names []string
	for _, o := range []setting[bool]{{"fair", &p.Fair}, {"fenced", &p.Fenced}, {"besteffort", &p.bestEffort}} {
		if *o.is {
			names = append(names, o.name)
		}
	}
	return "config[" + strings.Join(names, "+") + "]"
}
