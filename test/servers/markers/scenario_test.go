package markers

import (
	"cmp"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/poll"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/node"
)

const lockKey = "stock:42"

const (
	// scenarioTTL leaves B time to try during A's lease even if the machine stalls.
	scenarioTTL = 7900 * time.Millisecond

	// lastingTTL is for runs that end before A's lease. A clock step of a minute
	// still expires the lock.
	lastingTTL = 55 * time.Second
)

// A scenario lets client A acquire a lock on a bare majority, injects a fault, and
// lets client B try the same lock. Server 0 is the victim of the fault.
type scenario struct {
	name         string
	spares       int      // servers that neither client lists
	listA, listB []int    // each client's servers; if nil, 0, 1 and 2
	skewed       bool     // the victim's clock can be stepped
	args         []string // extra arguments for the victim

	ttlA, ttlB time.Duration // each client's TTL and MaxTTL; if zero, scenarioTTL
	reconnects bool          // A can open new connections after it has the lock

	// window, if not zero, is how soon after the fault B must try for the fault to
	// be visible. A run that misses it, or the end of A's lease, may be skipped.
	window time.Duration

	setup    func(*world) // runs after provisioning, before the clients start
	fault    func(*world)
	keepsKey bool // the fault does not delete the lock from the victim

	refusal string // without BestEffort, B refuses the victim with this message
	shutOut bool   // without BestEffort, B refuses so many nodes that it never gets the lock
}

// A variant selects the clients of a scenario. With the zero variant and scenarioTTL, they set
// only TTL and MaxTTL.
type variant struct {
	bestEffort bool
	fenced     bool
	running    bool // B is connected before the fault, instead of starting after it
	lasting    bool // A's lease outlasts the run, which ends when B reports a quarantine
}

func (v variant) String() string {
	name := map[bool]string{true: "best-effort", false: "default"}[v.bestEffort]
	if v.fenced {
		name += ",fenced"
	}
	if v.lasting {
		name += ",lasting"
	}
	return name + map[bool]string{true: ",running", false: ",new"}[v.running]
}

// A world holds the servers and clients of one run of a scenario.
type world struct {
	variant
	t       *testing.T
	servers []*server
	victim  *server   // the server behind primary
	primary *endpoint // how B reaches server 0
	a, b    *client   // b is nil until it has started

	reconnects bool // as in scenario
}

// An outcome is what B observed.
type outcome struct {
	holders int
	causes  []node.QuarantineCause // from the victim's votes
	refused error                  // the victim's vote, if it was refused

	quarantine time.Duration // what remained of the victim's quarantine when B first saw it
}

// run runs s and checks the number of holders. If causes are given, B must report
// one of them in the victim's vote and its trace. Otherwise it must report none.
func (s scenario) run(t *testing.T, v variant, holders int, causes ...node.QuarantineCause) {
	w := s.start(t, v)
	got, inTime := s.play(w)
	switch {
	case (inTime || holders == 2) && got.holders == holders && (len(got.causes) > 0 || len(causes) == 0):
		s.checkReports(w, got, causes)
	case !inTime && s.window > 0:
		t.Skipf("inconclusive: the machine was too slow for B to try within %v of the fault", s.window)
	default:
		t.Fatalf("got %+v (in time: %v), want %d holders and a cause in %v", got, inTime, holders, causes)
	}
}

func (s scenario) checkReports(w *world, got outcome, causes []node.QuarantineCause) {
	for _, cause := range got.causes {
		if !slices.Contains(causes, cause) {
			w.t.Fatalf("the victim's vote has cause %s, want one of %v", cause, causes)
		}
		w.b.waitQuarantine(w.servers[0], cause)
	}
	if !w.bestEffort && s.refusal != "" {
		wantError(w.t, got.refused, s.refusal)
	}
}

func orThree(list []int) []int {
	if list == nil {
		return []int{0, 1, 2}
	}
	return list
}

func (w *world) config(ttl time.Duration) redlock.Config {
	if w.lasting {
		ttl = lastingTTL
	}
	ttl = cmp.Or(ttl, scenarioTTL)
	cfg := redlock.Config{TTL: ttl, MaxTTL: ttl, BestEffort: w.bestEffort, Fenced: w.fenced}
	if ttl < scenarioTTL { // the default would be too short for a busy machine
		cfg.NodeTimeout = short.NodeTimeout
	}
	return cfg
}

// outliveQuarantine waits until s has been up for longer than the quarantine for ttl, which is
// MaxTTL plus the drift, rounded up to seconds, plus one second.
func (w *world) outliveQuarantine(s *server, ttl time.Duration) {
	if !w.bestEffort {
		s.waitUptime(w.config(ttl).MaxTTL.Truncate(time.Second) + 2*time.Second)
	}
}

// start starts the servers and waits until a new client would count their votes.
func (s scenario) start(t *testing.T, v variant) *world {
	w := &world{variant: v, t: t, reconnects: s.reconnects}
	w.servers = append(w.servers, startServer(t, redisproc.Options{SkewedClock: s.skewed, Args: s.args}))
	w.servers = append(w.servers, startServers(t, slices.Max(slices.Concat(orThree(s.listA), orThree(s.listB)))+s.spares)...)
	w.victim, w.primary = w.servers[0], newEndpoint(w.servers[0])
	provision(t, w.config(s.ttlA), w.servers[:len(orThree(s.listA))]...)
	if !v.running { // a new client takes any new marker on a young server for a restart
		for _, server := range w.servers {
			w.outliveQuarantine(server, s.ttlA)
		}
	}
	if s.setup != nil {
		s.setup(w)
	}
	return w
}

func (s scenario) startB(w *world) {
	var nodes []redlock.Node
	for _, i := range orThree(s.listB) {
		if i == 0 {
			nodes = append(nodes, w.primary.node())
		} else {
			nodes = append(nodes, nodeAt(w.servers[i].Addr()))
		}
	}
	w.b = newClient(w.t, nodes, w.config(s.ttlB))
}

// startA starts A, which reaches only a majority of its nodes, and returns their
// endpoints.
func (s scenario) startA(w *world) (endpoints []*endpoint) {
	var nodes []redlock.Node
	for n, i := range orThree(s.listA) {
		e := newEndpoint(w.servers[i])
		if i == 0 {
			e.proxy = w.primary.proxy
		}
		if n > len(orThree(s.listA))/2 {
			e.target.Store(nil)
		}
		endpoints, nodes = append(endpoints, e), append(nodes, e.node())
	}
	w.a = newClient(w.t, nodes, w.config(s.ttlA))
	return endpoints
}

// play runs the scenario until B has the lock or, if A's lease is lasting, until B
// reports a quarantine. inTime reports whether B tried soon enough for the outcome
// to be meaningful.
func (s scenario) play(w *world) (got outcome, inTime bool) {
	t, shutOut := w.t, !w.bestEffort && s.shutOut
	endpoints := s.startA(w)
	w.a.cycle("warm-up A")
	if w.running {
		s.startB(w)
		if !shutOut {
			w.b.cycle("warm-up B")
		}
		if w.bestEffort || s.listB == nil {
			w.b.waitVoters(len(orThree(s.listB)))
		}
	}
	first := w.a.acquire(lockKey)
	for _, e := range endpoints {
		if !s.reconnects { // leave the detection to B
			e.target.Store(nil)
		}
	}
	if s.fault != nil {
		s.fault(w)
	}
	if has := w.victim.Has(lockKey); has != s.keepsKey && first.Remaining() > 0 {
		t.Fatalf("after the fault, the victim has the lock: got %v, want %v", has, s.keepsKey)
	}
	faulted := time.Now()
	if !w.running {
		s.startB(w)
	}

	var second *redlock.Lease
	poll.UntilWithBackoff(t, "B to get the lock", func() bool {
		var err error
		second, err = w.b.TryAcquire(t.Context(), lockKey)
		held := first.Remaining() > 0
		if second != nil && held {
			got.holders = 2
		}
		inTime = inTime || held && (s.window == 0 || time.Since(faulted) < s.window)
		got.addVotes(votesOf(err), w.primary.name, shutOut)
		return second != nil || w.lasting && len(got.causes) > 0 || shutOut && !held && !w.servers[1].Has(lockKey)
	})
	got.holders = max(got.holders, 1)
	switch {
	case shutOut && second != nil:
		t.Fatal("B got the lock although its node list is incompatible")
	case w.lasting && second == nil:
		if left := first.Remaining(); got.quarantine < left {
			t.Errorf("the quarantine ends in %v, before A's lease in %v", got.quarantine, left)
		}
	case w.fenced && second.Fence() <= first.Fence():
		t.Errorf("B's fencing token %d does not exceed A's %d", second.Fence(), first.Fence())
	}
	return got, inTime
}

// addVotes records the victim's vote and, if anyNode is set, refusals of any node.
func (o *outcome) addVotes(votes []redlock.Vote, victim string, anyNode bool) {
	for _, v := range votes {
		if isRefusal(v.Err) && (anyNode || v.Node == victim) {
			o.refused = v.Err
		}
		if v.Node != victim || v.RTT == 0 { // without a reply, the cause may be from before the fault
			continue
		}
		if q, ok := errors.AsType[*redlock.QuarantineError](v.Err); ok && !slices.Contains(o.causes, q.Cause) {
			o.causes, o.quarantine = append(o.causes, q.Cause), q.For
		}
	}
}

// command returns a fault that runs a command on the victim.
func command(args ...any) func(*world) { return func(w *world) { w.victim.Do(args...) } }

// stepClock returns a fault that steps the victim's clock.
func stepClock(by time.Duration) func(*world) { return func(w *world) { w.victim.stepClock(by) } }

func restartEmpty(w *world) { w.victim.restart(redisproc.Wipe) }

// moveEndpoint kills the victim, and gives its name to server 1.
func moveEndpoint(w *world) {
	check(w.t, w.victim.Stop()) // keeps the port reserved until the endpoint has moved
	w.servers[1].promote()
	w.primary.target.Store(w.servers[1])
	check(w.t, w.victim.Kill())
	w.victim = w.servers[1]
}

// evictLock fills the victim's memory until it evicts the lock. The marker has the
// longest TTL, so eviction spares it.
func evictLock(w *world) {
	const fill = "redis.call('SETRANGE', KEYS[1], 8000000, 'x') redis.call('EXPIRE', KEYS[1], 3600)"
	poll.UntilWithBackoff(w.t, "an eviction", func() bool {
		w.victim.Do("eval", fill, 1, "filler")
		return !w.victim.Has("filler") && !w.victim.Has(lockKey)
	})
	if w.victim.Info("stats", "evicted_keys") == "0" {
		w.t.Fatal("the victim evicted nothing")
	}
	unnoticed := !w.running && !w.reconnects // otherwise a client may have ended the marker
	if unnoticed && !w.bestEffort && !w.victim.Has(markerKey) {
		w.t.Fatal("the victim evicted its marker too")
	}
}
