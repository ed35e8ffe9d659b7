package redlock

import (
	"container/heap"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/redlock/internal/protocol"
)

// watchdog watches over all leases of a Locker: it ends each before its validity
// does, and has those that are kept alive renewed.
//
// It sleeps until the next lease is due on the monotonic clock. That clock is
// not the one that validity is counted by, so at every tick it works out all
// leases anew: after a suspend, or a step of the wall clock, a lease is ended a
// tick late at most.
type watchdog struct {
	clock clock.Clock
	born  clock.Instant
	wake  chan struct{} // capacity 1

	mu    sync.Mutex // guards what follows, and each lease's watched
	due   dueHeap
	tick  time.Duration
	next  time.Duration // when it wakes up by itself
	plans time.Duration // when it works out all leases anew
}

const maxTick = 100 * time.Millisecond

// watched is a lease as its watchdog knows it.
type watched struct {
	index int // in the heap, plus one; 0 if it is not watched
	start clock.Instant
	span  time.Duration // to the lease's end, counted from start
	renew time.Duration // to its renewal, counted from start; 0 if it is not renewed
	due   time.Duration // on the watchdog's clock
	lost  bool          // what it has left on the nodes is due
}

func newWatchdog(c clock.Clock) *watchdog {
	return &watchdog{clock: c, born: c.Now(), wake: make(chan struct{}, 1), tick: maxTick}
}

// watch takes note of a lease that was just won, or of its new end or renewal.
func (k *watchdog) watch(l *Lease, now clock.Instant) {
	k.mu.Lock()
	defer k.mu.Unlock()
	l.mu.Lock() // inside k.mu, so that no older picture comes after a newer one
	w := watched{start: l.start, span: l.span - protocol.Notice(l.locker.ttl), renew: l.renewAfter(now)}
	ended := l.ended != nil
	l.mu.Unlock()
	if ended {
		return
	}
	k.tick = min(k.tick, l.checkInterval())
	w.index = l.watched.index
	l.watched = w
	k.schedule(l, now)
	if w.index == 0 {
		heap.Push(&k.due, l)
	} else {
		heap.Fix(&k.due, w.index-1)
	}
	if l.watched.due < k.next || k.next == 0 {
		k.wakeUp()
	}
}

// checkInterval is how late the end of the lease may be noticed after a suspend.
func (l *Lease) checkInterval() time.Duration { return max(time.Millisecond, l.locker.ttl/20) }

// schedule works out when a lease is due: validity is counted by the upper reading,
// sleeping by the lower one. k.mu is held.
func (k *watchdog) schedule(l *Lease, now clock.Instant) {
	w := &l.watched
	if w.lost {
		return
	}
	left := w.span
	if w.renew > 0 {
		left = min(left, w.renew)
	}
	w.due = now.Lower(k.born) + left - now.Upper(w.start)
}

// undoLater keeps a lease that was lost until all that its holder was ever promised is
// over by the slowest reading, and then has it undone. Until then the nodes keep it,
// in favour of a holder who has looked at Remaining and not at Context.
// It is watched all the while, so that Close does not miss it.
func (k *watchdog) undoLater(l *Lease, now clock.Instant) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if l.watched.index == 0 {
		return // released meanwhile
	}
	l.mu.Lock()
	left := l.promised - now.Lower(l.won)
	l.mu.Unlock()
	l.watched = watched{index: l.watched.index, due: now.Lower(k.born) + max(0, left), lost: true}
	heap.Fix(&k.due, l.watched.index-1)
	k.wakeUp()
}

// mayUndo reports whether l was lost and all that its holder was ever promised is over.
func (l *Lease) mayUndo(now clock.Instant) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return !l.released && l.promised <= now.Lower(l.won)
}

// remove ends the watch over a lease.
func (k *watchdog) remove(l *Lease) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if i := l.watched.index; i > 0 {
		heap.Remove(&k.due, i-1)
	}
}

// findLease is the one with token, if it is watched: held, or lost and not undone yet.
func (k *watchdog) findLease(token Token) *Lease {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, l := range k.due {
		if l.token == token {
			return l
		}
	}
	return nil
}

// leases lists the leases that are watched.
func (k *watchdog) leases() []*Lease {
	k.mu.Lock()
	defer k.mu.Unlock()
	return append([]*Lease(nil), k.due...)
}

func (k *watchdog) wakeUp() {
	select {
	case k.wake <- struct{}{}:
	default:
	}
}

// run watches until stop is closed. The Locker waits for it.
func (k *watchdog) run(stop <-chan struct{}) {
	timer := k.clock.NewTimer(maxTick)
	defer timer.Stop()
	for {
		now := k.clock.Now()
		due, wait := k.collectDue(now)
		for _, l := range due {
			l.handleDue(now)
		}
		var fired <-chan time.Time // with no lease to watch it sleeps until one comes
		if wait > 0 {
			timer.Reset(wait)
			fired = timer.C()
		}
		select {
		case <-fired:
		case <-k.wake:
		case <-stop:
			return
		}
	}
}

// collectDue returns the leases that are due, and how long to sleep until more are; 0
// if there is nothing to watch.
func (k *watchdog) collectDue(now clock.Instant) (due []*Lease, wait time.Duration) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if len(k.due) == 0 {
		k.next = 0
		return nil, 0
	}
	at := now.Lower(k.born)
	if at >= k.plans {
		k.tick = maxTick
		for _, l := range k.due {
			k.schedule(l, now)
			k.tick = min(k.tick, l.checkInterval())
		}
		heap.Init(&k.due)
		k.plans = at + k.tick
	}
	for k.due[0].watched.due <= at {
		due = append(due, k.due[0])
		k.due[0].watched.due = at + k.tick // until it has been attended to
		heap.Fix(&k.due, 0)
	}
	wait = max(1, min(k.due[0].watched.due, k.plans)-at)
	k.next = at + wait
	return due, wait
}

// handleDue does what is due for a lease.
func (l *Lease) handleDue(now clock.Instant) {
	if l.endCause() != nil {
		// It may have been due for something else, and lost only since it was found to be.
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
	renew := after > 0 && now.Upper(l.start) >= after && l.locker.beginCall()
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

// dueHeap orders leases by when they are due.
type dueHeap []*Lease

func (h dueHeap) Len() int           { return len(h) }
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
