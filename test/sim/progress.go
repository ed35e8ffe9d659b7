package sim

import "time"

// A progress holds the settings of the workloads of DrawProgress. At most one of
// overload, minority and lag is set.
type progress struct {
	overload bool          // check that no process starves
	minority bool          // check that the key is in use despite the plan's faults
	lag      time.Duration // if positive, check that a first client with this extra round-trip time leaves the key free

	hold     time.Duration // how long each lease is held
	deadline time.Duration // how long a call of a stream or of the slow client waits; zero means no limit
	cancels  bool          // such a call is canceled instead, so that its context reports no deadline

	streams int           // number of clients, from the first, that get a stream of calls instead of looping
	spacing time.Duration // mean time between the calls of a stream
	regular bool          // the calls of a stream are evenly spaced

	firstReads  bool // the first client only reads, and the others only write
	firstWrites bool // the reverse
	single      int  // number of clients, from the last, that lock only one key, from the last
}

// checksProgress reports whether p has one of the workloads of DrawProgress.
func (p *Plan) checksProgress() bool {
	return p.progress.overload || p.progress.minority || p.progress.lag > 0
}

// DrawProgress returns a random plan that checks progress under overload, with a
// faulty minority of nodes, or beside a slow client. It has no other faults.
func DrawProgress(seed uint64) Plan {
	d := dice(mix(seed)).on(forProgress)
	p := Plan{
		Seed: seed, Timely: true, Keeping: true, Keys: 1, Workers: 1, Length: time.Hour,
		Nodes:  pick(&d, 1, 2, 3, 3, 3, 3, 3, 4, 5),
		Fair:   d.chance(0.5),
		Fenced: d.chance(0.5),
		Zones:  d.chance(0.3),
		Far:    pick(&d, 300*time.Microsecond, 2*time.Millisecond, 5*time.Millisecond, 20*time.Millisecond),
		Skew:   pick(&d, 0, d.about(time.Microsecond, firstTolerance/2)),
		// No lease expires and no quarantine ends during the workload.
		TTL: 20007 * time.Millisecond, MaxTTL: 20007 * time.Millisecond,
	}
	p.Near = pick(&d, 100*time.Microsecond, p.Far/2, p.Far)
	p.Weather.Delay = pick(&d, p.Far/50, p.Far/10, p.Far/4)
	p.Timeout = max(20*time.Millisecond, pick[time.Duration](&d, 5, 10, 25)*p.roundTrip())
	p.progress.cancels = d.chance(0.5)
	pick(&d, p.makeOverload, p.makeOverload, p.makeOverload, p.makeMinority, p.makeSlowClient)(&d)
	return p
}

// roundTrip returns the longest round-trip time of a healthy link, if no message is slow.
func (p *Plan) roundTrip() time.Duration { return p.Far + 2*p.Weather.Delay }

// makeOverload adds looping clients, and streams of more calls than can be served.
func (p *Plan) makeOverload(d *dice) {
	g, trip := &p.progress, p.roundTrip()
	p.Fair, p.Acts = true, 5
	p.Clients, p.Workers = pick(d, 2, 2, 3, 3, 4), pick(d, 1, 1, 2)
	g.overload, g.regular = true, d.chance(0.5)
	g.streams = pick(d, 1, 1, 1+d.below(p.Clients-1))
	g.hold = d.between(2*trip, 10*trip)
	turn := g.hold + 4*trip // a release, a notification, an acquire and a fencing token
	switch d.below(6) {
	case 0:
		g.firstReads = d.chance(0.5)
		g.firstWrites = !g.firstReads
	case 1:
		p.Mix.Reads = pick(d, 0.2, 0.5, 0.8)
	case 2:
		p.Mix.Semaphore, p.Slots = 1, pick(d, 1, 2, 2, 3)
		p.Workers = pick(d, 1, 2, p.Slots)
		turn += 4 * trip // the gate
	case 3, 4:
		p.Keys, g.single = 2, d.below(min(3, p.Clients))
		turn *= 2
	}
	round := time.Duration(p.Clients) * turn
	g.deadline = d.between(2*round, 3*round)
	g.spacing = pick(d, d.between(trip/3, trip), d.between(trip, g.hold))
	if p.Mix.Reads > 0 || g.firstReads || g.firstWrites && g.streams > 1 {
		g.spacing = max(g.spacing, round/16) // every reader is served, which takes many events
	}
}

// makeMinority adds looping clients, and faults that last for the whole workload.
func (p *Plan) makeMinority(d *dice) {
	g := &p.progress
	p.Nodes, p.Clients, p.Acts = pick(d, 3, 3, 4, 5, 5), pick(d, 2, 3, 4, 6), 24
	g.minority, g.hold = true, d.between(p.roundTrip(), 3*p.roundTrip())
	most, first := p.Nodes-majority(p.Nodes), d.below(p.Nodes)
	at := pick(d, 0, d.between(0, 20*p.roundTrip()))
	for i := range pick(d, most, most, 1) {
		f := Fault{Kind: pick(d, "restart", "outage", "stop", "cut", "cut", "wipe", "wipe"), Node: (first + i) % p.Nodes, Client: -1, At: at, For: p.Length}
		if f.Kind == "wipe" { // the node returns at once, and is quarantined
			f.For = time.Microsecond
		}
		p.Faults = append(p.Faults, f)
	}
}

// makeSlowClient adds a waiter whose replies all come too late, and a healthy client.
func (p *Plan) makeSlowClient(d *dice) {
	g := &p.progress
	p.Clients, p.Acts = 2, 40
	g.lag = pick(d, p.Timeout, d.between(p.Timeout, 3*p.Timeout))
	g.deadline = pick(d, 0, 0, d.between(p.Timeout, 2*g.lag), d.between(2*g.lag, 8*g.lag))
}

// mostTurns returns how many turns one client may have while another waits for one.
//
// In order of arrival, that is one. An overloaded process wastes three more before it
// serves its newest caller. The limit is twice the sum, because a process that rejoins
// the queue late misses a round.
func (p *Plan) mostTurns(client, waiting int) int {
	const rounds = 2 * (1 + 3)
	if p.keysOf(client)[0] != p.keysOf(waiting)[0] {
		return rounds * p.Clients // it can have a turn after that of each other client
	}
	return rounds
}

// longestIdle returns how long a key that has waiters may be without a holder. That
// allows for one attempt that waits for a silent node, the longest backoff before and
// after it, and a few split votes.
func (p *Plan) longestIdle() time.Duration {
	return p.nodeTimeout(p.TTL) + 2*maxBackoff + 20*p.roundTrip()
}

// mostIdle is like longestIdle for the sum over Plan.Acts turns. A usual handover takes
// a release, an attempt on one node and then on the others, a fencing token, and the
// pause of a holder that yields or of a waiter that polls.
func (p *Plan) mostIdle() time.Duration {
	return p.longestIdle() + time.Duration(p.Acts)*(4*p.roundTrip()+32*time.Millisecond)
}
