package sim

import (
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/fence"
	"github.com/quorumlock/quorumlock/internal/harness/history"
	"github.com/quorumlock/quorumlock/redlock"
)

// A judge checks the results that clients receive against the simulated time
// and the actual state of the nodes. Unless noted, its methods require world.mu
// to be held.
type judge struct {
	world      *world
	keys       map[string]*record
	byDigest   map[string]*hold
	byToken    map[redlock.Token]*hold
	releases   map[release]*conn // the connection that last delivered each release
	holds      []*hold           // all leases, in grant order
	ended      []*hold           // leases whose Remaining must stay zero
	store      history.Store
	appends    []history.Append
	violations []string

	excused   map[grant]bool // grants that follow a clock step which the client could not detect
	unordered bool           // such a grant came from a node that had lost fence counters

	extends map[grant]extendReply // used only with BestEffort
}

// A record is the judge's state for one key.
type record struct {
	holds   []*hold // leases that may still be active
	entered *hold   // the lease of the function that started last
	excused bool    // some lease on the key was excused
}

// A hold is the judge's state for one lease.
type hold struct {
	client  *client
	lease   *redlock.Lease
	name    string
	token   redlock.Token
	digest  string
	fence   fence.Token
	number  int           // one-based position in judge.holds
	writes  int           // number of appends to the store
	timeout time.Duration // NodeTimeout of the Locker view that acquired the lease
	kept    bool          // the lease is renewed automatically
	long    bool          // the holder intends to keep the lease for longer than a TTL

	shared    bool
	semaphore string // if slots is positive, name is a slot of this semaphore
	slots     int

	began time.Duration // when acquire was called
	from  time.Duration // when acquire returned
	left  time.Duration // validity remaining when acquire returned
	until time.Duration // end of validity in simulated time, including extensions

	released time.Duration // when Release was called, or zero
	lost     time.Duration // when the loss was reported, or zero
	outvoted bool          // lost because a majority no longer had the token
	crashed  bool
	excused  bool // its quorum needed an excused grant, so it may overlap other leases

	overlapped bool // with BestEffort, a conflicting lease was granted while it was valid

	running    bool // a function of Do, TryDo or DoAll runs under it
	handedOver bool
	setLate    bool // an acquire reached a node after the handover
	inherited  bool // obtained by TakeOver; shares its fencing token with an earlier lease
}

// open reports whether the holder may still rely on the lease. A lease reported
// as expired stays open until its promised validity ends, because the holder
// may have checked only Remaining.
func (h *hold) open(now time.Duration) bool {
	return now < h.until && h.released == 0 && !h.outvoted
}

// onNodes reports whether the token may legitimately remain on the nodes. That
// is the case after a handover, and for an unreleased lease until its validity
// ends on the client's slowest clock and the release has had time to arrive.
func (h *hold) onNodes(now time.Duration) bool {
	return h.handedOver || h.released == 0 && now < h.until+h.client.jumpsSince(h.began)+h.client.world.maxTransit()
}

// majority returns the quorum size. It does not call the library, so that a bug
// in the library's calculation is detected.
func majority(nodes int) int { return nodes/2 + 1 }

func newJudge(w *world) *judge {
	return &judge{world: w, keys: map[string]*record{}, byDigest: map[string]*hold{}, byToken: map[redlock.Token]*hold{}, releases: map[release]*conn{}, excused: map[grant]bool{}, extends: map[grant]extendReply{}}
}

func (j *judge) record(name string) *record {
	r := j.keys[name]
	if r == nil {
		r = &record{}
		j.keys[name] = r
	}
	return r
}

// granted records and checks a lease that an acquire has just returned.
func (j *judge) granted(h *hold) {
	w, p := j.world, &j.world.plan
	j.byDigest[h.digest], j.byToken[h.token] = h, h
	r := j.record(h.name)
	h.until = w.now + h.client.clock.real(h.left)
	w.trace.add(trGrant, uint64(h.client.id), hashOf(h.name), w.trace.token(h.token))
	w.logf("%s holds %s for %v, fence %d, token %s", h.client.name, h.name, h.left, h.fence, h.digest)
	if h.left <= 0 {
		w.violates("%s acquired %s with no validity left", h.client.name, h.name)
	}
	if h.fence.Valid() != (p.Fenced && !h.shared) && !p.Callers {
		w.violates("%s holds %s with fencing token %d, but Fenced is %t", h.client.name, h.name, h.fence, p.Fenced)
	}
	j.countGrant(r, h)
	j.countShortened(h)
	if p.exclusive() {
		j.excuse(h)
		j.checkExclusive(r, h)
		j.checkSemaphore(h)
	} else if p.backed() {
		j.checkOverlaps(r, h)
	}
	if p.backed() {
		j.checkQuorum(h)
		j.watch(h)
	}
	r.holds = append(r.holds, h)
	j.holds = append(j.holds, h)
	h.number = len(j.holds)
	if p.Fenced && p.ordered() && p.Script == nil && !p.Callers && !h.shared {
		j.scheduleWrites(h)
	}
}

// checkExclusive checks that no conflicting lease on h's key is valid (I1), and that
// the contexts of such leases are canceled unless their process was halted.
func (j *judge) checkExclusive(r *record, h *hold) {
	w := j.world
	still := r.holds[:0]
	for _, o := range r.holds {
		if h.shared && o.shared {
			still = append(still, o)
			continue
		}
		excused := h.excused || o.excused
		if o.open(w.now) && !excused {
			w.violates("two holders of %s: %s acquired it while %s's lease was valid for another %v", h.name, h.client.name, o.client.name, o.until-w.now)
		}
		if o.released != 0 || o.lost != 0 || o.crashed || o.client.closing && o.hasEnded() {
			continue
		}
		still = append(still, o)
		if c := o.client; !c.wasHalted() && !excused {
			w.violates("%s acquired %s before %s's context was canceled", h.client.name, h.name, c.name)
		}
	}
	r.holds = still
}

// checkQuorum checks that a quorum of nodes has h's token (I2) and granted or
// extended it outside quarantine (I10).
func (j *judge) checkQuorum(h *hold) {
	on, counts := j.on(h)
	if q := majority(len(j.world.nodes)); on < q {
		j.world.violates("%s holds %s, but the token is on only %d of %d nodes", h.client.name, h.name, on, len(j.world.nodes))
	} else if counts+j.countExcused(h) < q {
		j.world.violates("%s holds %s on %d nodes, %d of them in quarantine", h.client.name, h.name, on, on-counts)
	}
}

// on returns the number of nodes that have h's token or lost it in a restart,
// and how many of those count toward the quorum.
func (j *judge) on(h *hold) (on, counts int) {
	for _, n := range j.world.nodes {
		has, counted := n.has(prefix+h.name, h.token)
		if has {
			on++
			if counted {
				counts++
			}
		}
	}
	return on, counts
}

// watch schedules a check that a quorum still has h's token in the last
// nanosecond of its validity (I2). The same check runs when the lease is
// released and when a node deletes the token of a lost lease.
func (j *judge) watch(h *hold) {
	until := h.until
	if notice := j.world.plan.schedule.notice; notice > 0 {
		j.watchNotice(h, notice)
	}
	j.world.at(until-1, h.client.rank(rankJudge), true, func() {
		if h.until == until {
			j.checkStillHeld(h)
			j.checkContext(h)
		}
	})
}

// checkContext checks that h's context is canceled before its validity ends,
// unless the process was halted.
func (j *judge) checkContext(h *hold) {
	if h.released == 0 && !h.hasEnded() && !h.crashed && !h.client.wasHalted() {
		j.world.violates("%s's lease on %s expired before its context was canceled", h.client.name, h.name)
	}
}

// hasEnded reports whether the lease's context was canceled by a reported loss
// or by Close.
func (h *hold) hasEnded() bool {
	select {
	case <-h.lease.Context().Done():
		return h.lost != 0 || h.client.closing
	default:
		return false
	}
}

func (j *judge) checkStillHeld(h *hold) {
	w := j.world
	if !h.open(w.now) || !w.plan.backed() {
		return
	}
	if on, _ := j.on(h); on < majority(len(w.nodes)) {
		w.violates("%s holds %s for another %v, but the token is on only %d of %d nodes", h.client.name, h.name, h.until-w.now, on, len(w.nodes))
	}
}

// extended records the result of an extension and checks it if it succeeded.
func (j *judge) extended(c *client, e redlock.ExtendEvent) {
	w := j.world
	w.trace.add(trExtend, uint64(c.id), hashOf(e.Key), class(e.Err))
	w.logf("%s extends %s: %v left, %v", c.name, e.Key, e.Remaining, e.Err)
	h := j.byDigest[e.Token]
	if h != nil && w.plan.bestEffort {
		j.checkLossNoticed(h)
	}
	if h == nil || e.Err != nil {
		return
	}
	if h.released != 0 || h.lost != 0 {
		w.violates("%s's lease on %s was extended after it had ended", c.name, h.name)
		return
	}
	h.until = max(h.until, w.now+c.clock.real(e.Remaining))
	if w.plan.backed() {
		j.excuse(h)
		j.checkQuorum(h)
		j.watch(h)
	}
}

// lost records that c was notified of a lost lease, and wakes the lease's
// worker.
func (j *judge) lost(c *client, e redlock.LostEvent) {
	w := j.world
	w.trace.add(trLost, uint64(c.id), hashOf(e.Key))
	w.logf("%s loses %s: %v", c.name, e.Key, e.Err)
	h := j.byDigest[e.Token]
	if h == nil {
		return
	}
	h.outvoted = errors.Is(e.Err, redlock.ErrLost) && strings.Contains(e.Err.Error(), "majority")
	h.lost = max(w.now, 1)
	j.ended = append(j.ended, h)
	for _, k := range c.workers {
		if k.wakeOnLoss == h && k.asleep {
			k.rest.at = w.now + 1
			w.agenda.set(&k.rest)
		}
	}
}

// checkEndedLeases checks that Remaining stays zero for leases that have ended.
// It does not query other leases: Remaining itself ends an expired lease, which
// would hide a failure of the Locker's watchdog to end it. The driver calls
// checkEndedLeases while all goroutines are blocked, and without world.mu,
// because Remaining can call hooks.
func (j *judge) checkEndedLeases() {
	for i, h := range j.ended {
		if left := h.lease.Remaining(); left != 0 {
			h.client.violates("ended lease on %s has %v remaining", h.name, left)
			j.ended = slices.Delete(j.ended, i, i+1) // report it once
			return
		}
	}
}

// releasing records the first call of Release on h.
func (j *judge) releasing(h *hold) {
	if h.released == 0 {
		j.checkStillHeld(h)
		j.countSurvivor(h)
		h.released = max(j.world.now, 1)
	}
}

// closing records a call of Close, which releases c's leases except those under
// which a function is still running.
func (j *judge) closing(c *client) {
	for _, h := range j.holds {
		if h.client == c && !h.running {
			j.releasing(h)
		}
	}
}

// released checks that h's token is absent from a majority of nodes after
// Release returned nil (I8).
func (j *judge) released(h *hold) {
	on := 0
	for _, n := range j.world.nodes {
		if n.restored && (len(n.former) > 0 || n.replaced >= h.released) {
			continue // a stale copy can bring the token back after the node, or a former master, has deleted it
		}
		if _, there := n.data.find(prefix+h.name, h.token, n.time()); there {
			on++
		}
	}
	if max := len(j.world.nodes) - majority(len(j.world.nodes)); on > max && j.world.plan.Keeping {
		j.world.violates("Release of %s returned nil, but the token is still on %d of %d nodes", h.name, on, len(j.world.nodes))
	}
}

// rescaleValidity recomputes when c's leases expire. It must be called before
// c's clock changes to the given rate.
func (j *judge) rescaleValidity(c *client, rate float64) {
	for _, r := range j.keys {
		for _, h := range r.holds {
			if h.client == c && h.until > j.world.now {
				left := float64(h.until - j.world.now)
				h.until = j.world.now + time.Duration(left*c.clock.rate/rate)
				j.watch(h)
			}
		}
	}
}

// crashed marks all of c's leases as belonging to a crashed process.
func (j *judge) crashed(c *client) {
	for _, r := range j.keys {
		for _, h := range r.holds {
			if h.client == c {
				h.crashed = true
			}
		}
	}
}
