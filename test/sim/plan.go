package sim

import (
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/redlock"
)

// A Plan describes a simulation run: the cluster, the assumptions, the workload
// and the faults. All remaining choices are derived from Seed.
type Plan struct {
	Seed                 uint64 // source of all random choices
	Nodes, Clients, Keys int    // numbers of nodes, client processes and shared lock keys

	// Workers is the number of goroutines per client. Zero means one. Every
	// second worker contends for the first key continually.
	Workers int

	// Near and Far bound the base round-trip time. Each pair of client and node
	// gets a fixed value in this range.
	Near, Far time.Duration

	// Timely and Keeping state the assumptions of the run. Timely means that
	// clock rates stay within the drift allowance. Keeping means that a node
	// loses data, or has its clock stepped forward, only if it keeps a marker;
	// the package comment has the details.
	//
	// Mutual exclusion is checked only if both are set. The order of fencing
	// tokens is checked if Keeping is set.
	Timely, Keeping bool

	// Apart replaces random delays with fixed ones: Weather.Delay/8 between
	// each client and one nearby node, and Weather.Delay to the other nodes.
	Apart bool

	// Terse makes nodes omit the current holder when they deny an acquire, like
	// Redis before 7.0.
	Terse bool

	Fenced, Durable      bool          // Config.Fenced and Config.DurableNodes
	TTL, MaxTTL, MaxHold time.Duration // the redlock.Config fields of the same names
	Timeout              time.Duration // Config.NodeTimeout
	Skew                 time.Duration // maximum initial error of each wall clock

	Acts   int           // maximum acquires per worker; tripled for those that contend for the first key
	Think  time.Duration // mean pause between a worker's leases
	Length time.Duration // time after which workers start no new acquires
	Long   float64       // fraction of leases held for a long time with renewal

	Weather Weather // random network delays and failures
	Faults  []Fault // faults to inject
	Script  []Step  // if non-nil, replaces the random workload

	// Backoff sets Config.Backoff. If nil, retry delays are derived from Seed.
	Backoff func(n int) time.Duration

	Verbose  bool // fill in Result.Log
	Recorded bool // fill in Result.Kept, Done, Record and Accepted

	// Zones places client i next to node i%Nodes. That round trip takes Near,
	// and all others take Far.
	Zones bool

	// Callers replaces the default workload with simultaneous calls, redelivered
	// handovers and Close during work, and checks the results of those calls.
	Callers bool

	// Restores replaces the checks of calls after the faults with one of how
	// extensions restore keys. With fewer than three nodes, there is no such check.
	Restores bool

	// Unidentified is the number of nodes, starting with the first, that report no
	// connection ID, run ID or uptime. If it is positive, clients set
	// Config.AllowUnidentified. These nodes keep no marker, so Draw sets it only
	// together with Durable.
	Unidentified int

	// Unmarked starts with nodes that have no marker yet. Initialized starts with
	// new nodes on which redlock.InitUnused has just run. By default, each node
	// has an old marker, and votes at once.
	Unmarked, Initialized bool

	// Sentinel makes nodes report Peer.Failover, like a master that was found
	// through Sentinel or a cluster.
	Sentinel bool

	// FirstMaxTTL is the first client's Config.MaxTTL, if it exceeds MaxTTL. Only
	// scripts use TTLs above MaxTTL.
	FirstMaxTTL time.Duration

	// Fair sets Config.Fair, except in the first Unfair clients, which stand for
	// older releases.
	Fair   bool
	Unfair int

	// Mixed replaces the default workload with the one that Mix describes, and
	// adds checks of waiting after the faults.
	Mixed bool
	Mix   Mix

	// Slots is the size of every semaphore. Zero means one.
	Slots int

	// ReadFor, if positive, is the time before which readers keep their leases.
	ReadFor time.Duration

	bestEffort bool     // Config.BestEffort; set by Parse
	progress   progress // set by DrawProgress and Parse
	schedule   schedule // set by Parse
}

// Weather specifies random network delays and failures that can affect any
// request.
type Weather struct {
	Delay   time.Duration // maximum extra one-way delay of a normal message
	Slow    float64       // probability that a message is slow
	Slowest time.Duration // maximum extra one-way delay of a slow message
	Lost    float64       // probability of a disconnect before or during a batch
	Mute    float64       // probability of a disconnect after a batch executes, before its reply
	Twice   float64       // probability that a batch executes twice
}

// beat returns the time scale for workloads and faults, which is normally the
// TTL. For a long TTL it returns less, so that leaked keys have not expired
// when the run ends and can be detected.
func (p *Plan) beat() time.Duration {
	if p.TTL > 3*time.Second {
		return 700 * time.Millisecond
	}
	return p.TTL
}

// exclusive reports whether the plan's assumptions guarantee mutual exclusion.
func (p *Plan) exclusive() bool { return p.Timely && p.Keeping }

// backed reports whether the plan's assumptions guarantee that a quorum has the token of
// each valid lease, or would have it if no data had been lost.
func (p *Plan) backed() bool { return p.Timely && (p.Keeping || p.bestEffort) }

// ordered reports whether the plan's assumptions guarantee increasing fencing
// tokens.
func (p *Plan) ordered() bool {
	return p.Keeping && (!slices.ContainsFunc(p.Faults, Fault.losesData) || p.clocksOutrunLostCounters())
}

// needsUndoLog reports whether any fault rolls a node back to earlier data.
func (p *Plan) needsUndoLog() bool {
	return slices.ContainsFunc(p.Faults, func(f Fault) bool { return f.Kind == "stale" })
}

// clockError returns the maximum total error of a wall clock. If nodes can lose
// fence counters, fencing tokens increase only if the quarantine exceeds twice
// this error plus the one second by which a token may lead the clock.
func (p *Plan) clockError() time.Duration {
	if p.Fenced && !p.Durable {
		return 1450 * time.Millisecond
	}
	return 8 * time.Second
}

const prefix = "p:"

// config returns the configuration of the client with the given index.
func (p *Plan) config(client int) redlock.Config {
	return redlock.Config{
		TTL: p.TTL, MaxTTL: p.maxTTL(client), MaxHold: p.MaxHold, NodeTimeout: p.Timeout,
		Fenced: p.Fenced, FenceTTL: max(61*time.Second, 10*p.maxTTL(0)), DurableNodes: p.Durable, KeyPrefix: prefix,
		AllowUnidentified: p.Unidentified > 0 && !p.bestEffort, BestEffort: p.bestEffort,
		Fair: p.isFair(client), Notice: p.schedule.notice,
	}
}

// nodeTimeout returns p.Timeout if it is set, and otherwise an upper bound on the
// library's default NodeTimeout for ttl.
func (p *Plan) nodeTimeout(ttl time.Duration) time.Duration {
	if p.Timeout == 0 && p.Nodes == 1 {
		return min(ttl/4, 5*time.Second)
	}
	return p.usualTimeout(ttl)
}

// usualTimeout is like nodeTimeout for several nodes.
func (p *Plan) usualTimeout(ttl time.Duration) time.Duration {
	if p.Timeout != 0 {
		return p.Timeout
	}
	return max(min(50*time.Millisecond, ttl/5), min(ttl/20, time.Second))
}

// limit returns how long a client waits for a reply before it abandons the
// connection.
func (p *Plan) limit() time.Duration {
	return max(min(p.maxTTL(0), 5*time.Second), 2*p.usualTimeout(p.MaxTTL))
}

// Draw returns the random plan for seed. Each plan uses its own subset of fault
// kinds at its own intensity (swarm testing), because one kind of fault can
// mask bugs that another exposes.
func Draw(seed uint64) Plan {
	d := dice(mix(seed)).on(forPlan)
	p := Plan{
		Seed:    seed,
		Nodes:   pick(&d, 1, 3, 3, 3, 3, 3, 3, 3, 4, 5, 5, 7),
		Clients: pick(&d, 2, 2, 2, 2, 2, 2, 3, 3, 3, 4, 5),
		Keys:    pick(&d, 1, 1, 2),
		Timely:  d.chance(0.75),
		Keeping: true,
		Fenced:  d.chance(0.8),
		Durable: d.chance(0.35),
		TTL:     pick(&d, 211*time.Millisecond, 211*time.Millisecond, 503*time.Millisecond, 1003700*time.Microsecond, 2503*time.Millisecond, 20007*time.Millisecond),
		Workers: pick(&d, 1, 1, 1, 2, 2, 3, 5),
		Near:    pick(&d, 100*time.Microsecond, 100*time.Microsecond, time.Millisecond),
		Far:     pick(&d, 300*time.Microsecond, 5*time.Millisecond, 5*time.Millisecond, 5*time.Millisecond),
		Acts:    1 + d.below(4),
		Think:   d.about(100*time.Microsecond, 300*time.Millisecond),
	}
	// The quarantine is based on MaxTTL plus the drift allowance, rounded up to
	// whole seconds. For 987ms the sum is just under a second, which tests the
	// smallest safety margin.
	p.MaxTTL = max(p.TTL, pick(&d, p.TTL, p.TTL+d.between(0, p.TTL/2), p.TTL+d.between(0, 2*p.TTL), 987*time.Millisecond))
	if d.chance(0.2) {
		p.MaxHold = d.between(p.TTL, 3*p.TTL)
	}
	if d.chance(0.2) {
		p.Timeout = d.between(p.TTL/20, p.TTL/5)
	}
	// Few plans have more skew than a new client tolerates, or they would idle in a quarantine.
	p.Skew = pick(&d, 0, firstTolerance/2, d.about(time.Microsecond, firstTolerance/2))
	if d.chance(0.1) {
		p.Skew = p.clockError() / 2
	}
	p.Long = pick(&d, 0.03, 0.2, 0.7)
	p.Length = d.about(p.beat(), 9*time.Second)
	p.Weather = drawWeather(&d, p.usualTimeout(p.TTL))
	if d := dice(mix(seed)).on(forUnidentified); p.Durable && d.chance(0.15) {
		p.Unidentified = 1 + d.below(p.Nodes)
	}
	p.Faults = drawFaults(&p)
	return p
}

// DrawCallers is like Draw, but returns a plan with Callers set.
func DrawCallers(seed uint64) Plan {
	p, d := Draw(seed), dice(mix(seed)).on(forCallers)
	p.Callers, p.Zones = true, d.chance(0.7)
	p.Clients, p.Workers = pick(&d, 2, 3, 3, 3, 4, 5, maxClients), pick(&d, 1, 1, 2)
	p.Think, p.Long, p.Length = p.beat()/2, 0, time.Duration(p.Acts+1)*p.beat()
	// A free key is promised a winner only if NodeTimeout covers 25 round trips.
	p.Timeout, p.Near = 0, 100*time.Microsecond
	p.Far = min(p.Far, p.usualTimeout(p.TTL)/25-2*maxCalmDelay)
	p.Faults = drawFaults(&p)
	return p
}

func drawWeather(d *dice, timeout time.Duration) Weather {
	// Most plans have little jitter.
	w := Weather{Delay: pick(d, 100*time.Microsecond, 100*time.Microsecond, d.about(200*time.Microsecond, timeout/3))}
	now := func(most float64) float64 {
		if d.chance(0.6) {
			return 0
		}
		return most * d.share()
	}
	w.Slow = now(0.2)
	w.Slowest = pick(d, timeout, 2*timeout, 20*timeout)
	w.Lost, w.Mute, w.Twice = now(0.1), now(0.1), now(0.2)
	return w
}
