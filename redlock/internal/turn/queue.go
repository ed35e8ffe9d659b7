// Package turn says whose turn it is to try for a key.
//
// Within a process that is first come, first served: a [Queue] lets one at a time ask the
// nodes. Between processes it is a matter of manners: who hands a key on within its own
// process ends that now and then, so that others find the key free, and who waits asks one
// node first, the same as its [Rivals] do.
//
// A mistake here can make somebody wait too long, and nothing else: who holds a key is for
// nodes to say. The package knows neither nodes nor leases, but what it is told of them.
//
// A Queue calls its [Holder]s while its mutex is held, so a holder's own may be taken inside.
package turn

import (
	"container/list"
	"context"
	"errors"
	"maps"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/clock"
)

// ErrHeldLocally is [Turn.Latest] after a lease of this process has won the key.
var ErrHeldLocally = errors.New("held in this process")

// Holder is a lease of this process.
type Holder interface {
	HeldAt(now clock.Instant) bool
	HasEnded() bool
}

// Queue is where the goroutines of this process that want one key wait, first
// come first served, so that a process has one contender per key on the nodes
// however many of its goroutines want it. A key that nobody wants or holds has
// no entry.
type Queue struct {
	mu      sync.Mutex // guards what follows
	entries map[string]*entry
	unused  []*entry          // so that most keys need no new one
	streaks map[string]streak // recent streaks of keys that have no entry
}

// maxUnused is how many unused entries are kept.
const maxUnused = 64

// entry is one key's queue.
type entry struct {
	holder    Holder    // the lease of this process on the key, or nil; it may have run out
	trying    bool      // the one at the head asks the nodes
	outOfTurn bool      // so does somebody out of turn
	resumes   bool      // … for a lease that there is already
	try       *Try      // for those who wait for that; nil if nobody does
	waiting   list.List // of chan struct{}, the others; each is told once, when its turn has come
	streak    streak
	latest    error // why the key was last found unavailable; nil if it was not
}

// NewQueue returns an empty queue.
func NewQueue() *Queue {
	return &Queue{entries: make(map[string]*entry), streaks: make(map[string]streak)}
}

// Turn is the result of [Queue.Enter].
type Turn struct {
	Mine   bool          // the caller may try for the key, and must call Leave or Hold
	Yield  time.Duration // how long to let other processes go first
	Latest error         // why the key was last found unavailable, or nil
}

// Enter waits until it is the caller's turn to try for key, ctx is done, or
// stop is closed.
func (q *Queue) Enter(ctx context.Context, stop <-chan struct{}, key string, clk clock.Clock, now clock.Instant) Turn {
	q.mu.Lock()
	defer q.mu.Unlock()
	e := q.entry(key)
	if !e.trying && !e.isHeld(now) && e.waiting.Len() == 0 {
		e.trying, e.latest = true, nil
		return Turn{Mine: true, Yield: e.yieldLeft(now)}
	}
	turn := make(chan struct{}, 1)
	me := e.waiting.PushBack(turn)
	q.mu.Unlock()
	mine := false
	select {
	case <-turn:
		mine = true
	case <-ctx.Done():
	case <-stop:
	}
	q.mu.Lock()
	if mine {
		return Turn{Mine: true, Yield: e.yieldLeft(clk.Now()), Latest: e.latest}
	}
	select {
	case <-turn: // it came at the same moment: it is the next one's
		e.trying = false
	default:
		e.waiting.Remove(me)
	}
	q.advance(key, e)
	return Turn{Latest: e.latest}
}

// Fail records why the caller, whose turn it is, did not get key.
func (q *Queue) Fail(key string, why error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if e := q.entries[key]; e.holder == nil { // a local holder is the better explanation
		e.latest = why
	}
}

// Leave ends the caller's turn, in which it has won nothing.
func (q *Queue) Leave(key string) {
	q.mu.Lock()
	defer q.mu.Unlock()
	e := q.entries[key]
	e.trying = false
	q.advance(key, e)
}

// Hold ends the caller's turn, in which it has won the key for h, after so many attempts.
func (q *Queue) Hold(key string, h Holder, won clock.Instant, attempts int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	e := q.entries[key]
	e.trying = false
	e.streak = e.streak.next(won, attempts, e.waiting.Len())
	e.setHolder(h)
	q.advance(key, e)
}

// Free notes that h has ended, which is the next one's turn, and reports whether it is
// already: now and then the nodes are to have answered the release before. met: a node had
// denied h the key, which others had there.
func (q *Queue) Free(key string, h Holder, now clock.Instant, met, answered bool) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	e := q.entries[key]
	if e == nil || e.holder != h {
		return true
	}
	if !answered && e.streak.leavesGap() {
		return false
	}
	e.holder = nil
	e.streak.last = now
	if met {
		e.streak = e.streak.withContention(e.waiting.Len())
	}
	q.advance(key, e)
	return true
}

// Yield returns how long a caller that is about to try for keys out of turn
// should let other processes go first. If it then wins, it must call Count.
func (q *Queue) Yield(keys []string, now clock.Instant) (d time.Duration) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, key := range keys {
		if _, ok := q.streaks[key]; ok {
			e := q.entry(key)
			d = max(d, e.yieldLeft(now))
			q.advance(key, e)
		}
	}
	return d
}

// Count adds h, which has won key out of turn, to the key's streak.
func (q *Queue) Count(key string, h Holder, won clock.Instant, attempts int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if e := q.entries[key]; e != nil && e.holder == h {
		e.streak = e.streak.next(won, attempts, e.waiting.Len())
	}
}

// Awaited reports whether somebody of this process tries for key in turn, or waits to.
func (q *Queue) Awaited(key string) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	e := q.entries[key]
	return e != nil && (e.trying || e.waiting.Len() > 0)
}

func (e *entry) isHeld(now clock.Instant) bool { return e.holder != nil && e.holder.HeldAt(now) }

// yieldLeft returns how much longer the key should stay free for other processes.
func (e *entry) yieldLeft(now clock.Instant) time.Duration {
	h := e.streak
	switch {
	case h.n == 0:
	case h.hasLapsed(now):
		e.streak = streak{}
	case h.shouldYield(now):
		return h.gapLeft(now)
	}
	return 0
}

// setHolder notes the holder. One that has ended meanwhile may have been freed
// already, and would never be again.
func (e *entry) setHolder(h Holder) {
	e.latest = ErrHeldLocally
	if !h.HasEnded() {
		e.holder = h
	}
}

// entry returns key's queue, made if need be. q.mu is held.
func (q *Queue) entry(key string) *entry {
	e := q.entries[key]
	if e == nil {
		if last := len(q.unused) - 1; last >= 0 {
			e, q.unused = q.unused[last], q.unused[:last]
		} else {
			e = &entry{}
		}
		e.streak, e.latest = q.streaks[key], nil
		q.entries[key] = e
		delete(q.streaks, key)
	}
	return e
}

// advance gives the turn to whoever is next, if it is free, and drops an entry
// that is no longer used. q.mu is held.
func (q *Queue) advance(key string, e *entry) {
	if e.trying || e.holder != nil {
		return
	}
	if next := e.waiting.Front(); next != nil {
		e.waiting.Remove(next)
		e.trying = true
		next.Value.(chan struct{}) <- struct{}{}
		return
	}
	if e.outOfTurn {
		return
	}
	delete(q.entries, key)
	if len(q.unused) < maxUnused {
		q.unused = append(q.unused, e)
	}
	if e.streak.worthSaving() {
		q.saveStreak(key, e.streak)
	}
}

// saveStreak stores the streak of a key that has no entry. q.mu must be held.
func (q *Queue) saveStreak(key string, h streak) {
	if len(q.streaks) >= maxStreaks {
		maps.DeleteFunc(q.streaks, func(_ string, old streak) bool { return old.hasLapsed(h.last) })
		if len(q.streaks) > maxStreaks/2 {
			clear(q.streaks)
		}
	}
	q.streaks[key] = h
}
