package redlock

import (
	"cmp"
	"container/heap"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/redlock/internal/wakeup"
)

// A watchdog tracks all leases of a Locker. It starts their renewals, and ends
// each lease just before its validity runs out.
//
// It sleeps on the monotonic clock, but validity also accounts for system
// suspends and wall-clock steps. It therefore compares the clocks on every tick,
// and recomputes all deadlines if one has jumped. After such an event a lease
// ends at most one tick late.
type watchdog struct {
	clock clock.Clock   // Config.Clock, for the time and the timer
	epoch clock.Instant // the origin of all deadlines; the time of creation
	wake  chan struct{} // makes run check the deadlines at once; capacity 1

	mu sync.Mutex // guards the fields below and each Lease.watched
	watchlist
	ticked  time.Duration // latest wakeup, relative to epoch
	next    time.Duration // next scheduled wakeup, relative to epoch; zero if none
	recent  time.Duration // longest next sleep: checkInterval of the last lease watched since a wakeup, or 0
	planned clock.Instant // when all deadlines were last computed
	stale   bool          // a clock has jumped since planned, so all deadlines must be recomputed
}

const (
	maxTick = 100 * time.Millisecond // the longest sleep between two checks for a clock jump

	// minJump is the smallest difference between clocks that counts as a jump. They
	// are not read at the same moment, so they always differ a little.
	minJump = 500 * time.Microsecond
)

// watched is the watchdog's state for one lease.
type watched struct {
	index    int           // heap index plus one; zero if the lease is not watched
	start    clock.Instant // a copy of Lease.start, from which validity and renew count
	validity time.Duration // time from start to the lease's end, which is Config.Notice before expiry
	renew    time.Duration // time from start to the next renewal; zero if none
	due      time.Duration // next deadline, relative to watchdog.epoch
	lost     bool          // the lease is lost, and due is when to delete its keys
}

func newWatchdog(c clock.Clock) *watchdog {
	now := c.Now()
	return &watchdog{clock: c, epoch: now, planned: now, wake: make(chan struct{}, 1)}
}

// watch starts tracking l, or reschedules it after its expiry or renewal state has changed.
func (wd *watchdog) watch(l *Lease, now clock.Instant) {
	wd.mu.Lock()
	defer wd.mu.Unlock()
	if now.Lower(wd.planned) <= 0 { // now may predate a jump that has already been handled
		now = wd.clock.Now()
	}
	l.mu.Lock() // under wd.mu, so that stale state cannot overwrite newer state
	w := watched{start: l.start, validity: l.validity - l.locker.notice, renew: l.renewAfter(now)}
	ended := l.ended != nil
	l.mu.Unlock()
	if ended {
		return
	}
	wd.detectJump(now) // the clock may jump back before the next tick
	w.index = l.watched.index
	l.watched = w
	wd.schedule(l, now)
	if w.index == 0 {
		wd.insert(l)
	} else {
		wd.reorder(l)
	}
	wd.recent = l.checkInterval()
	if min(l.watched.due, wd.ticked+wd.recent) < wd.next || wd.next == 0 {
		wd.wakeUp() // l is due, or needs a tick, before the next wakeup
	}
}

// checkInterval returns the longest acceptable delay in detecting the lease's
// expiry after a system suspend.
func (l *Lease) checkInterval() time.Duration {
	return min(max(time.Millisecond, l.locker.ttl/20), maxTick)
}

// detectJump sets wd.stale if the wall or boot clock has moved against the
// monotonic clock since all deadlines were computed. wd.mu must be held.
func (wd *watchdog) detectJump(now clock.Instant) {
	elapsed := now.Lower(wd.planned)
	ahead, behind := now.Upper(wd.planned)-elapsed, elapsed-now.Wall().Sub(wd.planned.Wall())
	wd.stale = wd.stale || max(ahead, behind) >= minJump
}

// schedule computes l's next deadline. It measures the time that l has used up
// with Instant.Upper, and expresses the deadline on the monotonic clock
// (Instant.Lower), on which the watchdog sleeps. wd.mu must be held.
func (wd *watchdog) schedule(l *Lease, now clock.Instant) {
	w := &l.watched
	if w.lost {
		return
	}
	left := w.validity
	if w.renew > 0 {
		left = min(left, w.renew)
	}
	w.due = now.Lower(wd.epoch) + left - now.Upper(w.start)
}

// undoLater schedules the deletion of a lost lease's keys. The holder may rely on an earlier result of
// Remaining instead of on Context, so the deletion waits until the latest expiry ever reported has
// passed, even on the slowest clock. The lease stays watched until then, so that Close finds it.
func (wd *watchdog) undoLater(l *Lease, now clock.Instant) {
	wd.mu.Lock()
	defer wd.mu.Unlock()
	if l.watched.index == 0 {
		return // released meanwhile
	}
	l.mu.Lock()
	left := l.reportedExpiry - now.Lower(l.acquiredAt)
	l.mu.Unlock()
	l.watched = watched{index: l.watched.index, due: now.Lower(wd.epoch) + max(0, left), lost: true}
	wd.reorder(l)
	wd.wakeUp()
}

// remove stops tracking l.
func (wd *watchdog) remove(l *Lease) {
	wd.mu.Lock()
	defer wd.mu.Unlock()
	wd.delete(l)
}

// isWatching reports whether a watched lease has token, even a lost one whose keys await deletion.
func (wd *watchdog) isWatching(token Token) bool {
	wd.mu.Lock()
	defer wd.mu.Unlock()
	return wd.hasToken(token)
}

// leases returns all watched leases.
func (wd *watchdog) leases() []*Lease {
	wd.mu.Lock()
	defer wd.mu.Unlock()
	return append([]*Lease(nil), wd.due...)
}

func (wd *watchdog) wakeUp() { wakeup.Signal(wd.wake) }

// run handles leases as they become due, until stop is closed. Close waits for it.
func (wd *watchdog) run(stop <-chan struct{}) {
	timer := wd.clock.NewTimer(maxTick)
	defer timer.Stop()
	for {
		due, now, wait := wd.collectDue()
		for _, l := range due {
			l.handleDue(now)
		}
		var fired <-chan time.Time // nil while idle
		if wait > 0 {
			timer.Reset(wait)
			fired = timer.C()
		}
		select {
		case <-fired:
		case <-wd.wake:
		case <-stop:
			return
		}
	}
}

// collectDue returns the leases that are due, the current time and the time until
// the next check. wait is zero if the watchdog is idle.
func (wd *watchdog) collectDue() (due []*Lease, now clock.Instant, wait time.Duration) {
	wd.mu.Lock()
	defer wd.mu.Unlock()
	now = wd.clock.Now() // under wd.mu, so that no lease starts later
	wd.ticked, wd.next = now.Lower(wd.epoch), 0
	// Tick once more for a lease that is already released. Otherwise each of a
	// series of brief leases would wake the watchdog.
	wait, wd.recent = wd.recent, 0
	if len(wd.due) > 0 {
		wd.detectJump(now)
		if wd.stale {
			wd.replan(now)
		}
		due = wd.takeDue(wd.ticked)
		wait = min(cmp.Or(wait, maxTick), wd.tick(), wd.due[0].watched.due-wd.ticked)
	}
	if wait > 0 {
		wd.next = wd.ticked + wait
	}
	return due, now, wait
}

// replan recomputes all deadlines. wd.mu must be held.
func (wd *watchdog) replan(now clock.Instant) {
	for _, l := range wd.due {
		wd.schedule(l, now)
	}
	heap.Init(&wd.due)
	wd.planned, wd.stale = now, false
}

// handleDue expires, renews or cleans up a lease whose deadline has passed.
func (l *Lease) handleDue(now clock.Instant) {
	if l.endCause() != nil {
		// collectDue may have selected the lease for renewal or expiry just
		// before it was lost, so it may be too early to delete its keys.
		if l.mayUndo(now) {
			l.undo()
			l.locker.watchdog.remove(l)
		}
		return
	}
	if l.checkExpiryWith(now, l.locker.hooks.submit) == 0 {
		return
	}
	l.mu.Lock()
	after := l.renewAfter(now)
	renew := after > 0 && now.Upper(l.start) >= after-l.earlyRenewal(after) && l.locker.beginCall()
	l.renewing = l.renewing || renew
	l.mu.Unlock()
	l.locker.watchdog.watch(l, now)
	if renew {
		l.locker.renewals.submit(func() {
			defer l.locker.endCall()
			l.renew()
		})
	}
}

// A watchlist holds a watchdog's leases, ordered by when they are due. It keeps
// counts so that the watchdog need not scan them. watchdog.mu guards it.
type watchlist struct {
	due dueHeap // all watched leases, with the earliest deadline first

	// short[ms] counts the leases whose checkInterval is ms milliseconds and below maxTick.
	short [maxTick / time.Millisecond]int
	// tokens counts the leases by token. It is nil until hasToken is called, because
	// most Lockers never need it.
	tokens map[Token]int
}

// insert adds l, whose deadline must be set.
func (w *watchlist) insert(l *Lease) {
	heap.Push(&w.due, l)
	w.count(l, 1)
}

// delete removes l if it is in the list.
func (w *watchlist) delete(l *Lease) {
	if i := l.watched.index; i > 0 {
		heap.Remove(&w.due, i-1)
		w.count(l, -1)
	}
}

// reorder restores the heap order after l's deadline has changed.
func (w *watchlist) reorder(l *Lease) { heap.Fix(&w.due, l.watched.index-1) }

// count adds delta, 1 or -1, to the numbers of leases with l's checkInterval and with its token.
func (w *watchlist) count(l *Lease, delta int) {
	if tick := l.checkInterval(); tick < maxTick {
		w.short[tick/time.Millisecond] += delta
	}
	if w.tokens != nil {
		w.tokens[l.token] += delta
		if w.tokens[l.token] == 0 {
			delete(w.tokens, l.token)
		}
	}
}

// maxRenewalGroup is the number of simultaneous renewals at which no early ones are added.
// Larger groups save little, and delay other operations.
const maxRenewalGroup = 128

// takeDue returns the leases that are due at the given time. If there is a renewal
// among them, it adds those that may be renewed early, so that they share a round
// trip. The list must not be empty.
func (w *watchlist) takeDue(at time.Duration) (due []*Lease) {
	for renewals := 0; ; {
		l := w.due[0]
		left := l.watched.due - at
		if renewals > 0 && renewals < maxRenewalGroup {
			left -= l.earlyRenewal(l.watched.renew)
		}
		if left > 0 {
			return due
		}
		if l.watched.renew > 0 {
			renewals++
		}
		due = append(due, l)
		// Move l past the rest of the group. handleDue reschedules it or, if it
		// has ended, undoLater or remove does.
		l.watched.renew, l.watched.due = 0, at+l.locker.ttl
		w.reorder(l)
	}
}

// tick returns how often to check for clock jumps: the leases' shortest checkInterval, in whole ms.
func (w *watchlist) tick() time.Duration {
	for ms, n := range &w.short {
		if n > 0 {
			return time.Duration(ms) * time.Millisecond
		}
	}
	return maxTick
}

// hasToken reports whether one of the leases has token.
func (w *watchlist) hasToken(token Token) bool {
	if w.tokens == nil {
		w.tokens = make(map[Token]int, len(w.due))
		for _, l := range w.due {
			w.tokens[l.token]++
		}
	}
	return w.tokens[token] > 0
}

// dueHeap orders leases by when they are due.
type dueHeap []*Lease

func (h dueHeap) Len() int { return len(h) }

func (h dueHeap) Less(i, j int) bool { return h[i].watched.due < h[j].watched.due }

func (h dueHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].watched.index, h[j].watched.index = i+1, j+1
}

func (h *dueHeap) Push(x any) {
	l := x.(*Lease)
	*h = append(*h, l)
	l.watched.index = len(*h)
}

func (h *dueHeap) Pop() any {
	old := *h
	n := len(old) - 1
	l := old[n]
	old[n] = nil
	*h = old[:n]
	l.watched.index = 0
	return l
}
