// Package turn schedules competing attempts to acquire a key.
//
// Within a process, a [Queue] lets one goroutine at a time contact the nodes,
// in FIFO order. Unless the nodes order the processes (see [NewFairQueue]), fairness
// between them is cooperative. A process that keeps reacquiring a key periodically
// leaves it free for others, and waiting processes all poll the same node first (see
// [Contenders]).
//
// The package affects only waiting times, never safety, because the nodes
// decide which client holds a key. It does not access nodes or leases directly.
//
// Lock order: a Queue calls [Holder] methods with its mutex held, so that mutex
// comes before the holder's.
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

// ErrHeldLocally is the value of [Turn.Latest] after this process has acquired
// the key.
var ErrHeldLocally = errors.New("held in this process")

// A Holder is a lease owned by this process.
type Holder interface {
	// HeldAt reports whether the lease is valid at now.
	HeldAt(now clock.Instant) bool
	// HasEnded reports whether the lease has been marked as ended.
	HasEnded() bool
}

// A Queue orders the goroutines that are waiting for each key, first in, first
// out, so that the nodes see one contender per process and key. It has entries
// only for keys that are held or wanted. It is safe for concurrent use.
type Queue struct {
	fair bool // see NewFairQueue

	mu      sync.Mutex // guards the fields below
	entries map[string]*entry
	unused  []*entry          // free list, to avoid allocations
	streaks map[string]streak // recent streaks of keys that have no entry
}

// maxUnused limits the length of the free list.
const maxUnused = 64

// entry is one key's queue.
type entry struct {
	holder    Holder    // this process's lease on the key, or nil; it may have expired
	trying    bool      // the goroutine at the head of the queue has its turn
	outOfTurn bool      // an attempt that bypasses the queue is in progress
	resumes   bool      // that attempt is for an existing lease
	try       *Try      // shared with callers waiting for that attempt; nil if there are none
	waiting   list.List // one chan struct{} per waiter, signaled once when its turn starts
	streak    streak
	latest    error // why the key was last found unavailable; nil if it was not
}

// NewQueue returns an empty queue.
func NewQueue() *Queue {
	return &Queue{entries: make(map[string]*entry), streaks: make(map[string]streak)}
}

// NewFairQueue returns an empty queue for a process that also waits in the nodes'
// queues. It keeps no streaks, and each turn starts after the previous release has
// finished, so that the goroutine cannot overtake clients that poll.
func NewFairQueue() *Queue {
	q := NewQueue()
	q.fair = true
	return q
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
	case <-turn: // the turn arrived concurrently; pass it to the next waiter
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

// Leave ends the turn of a caller that did not acquire key.
func (q *Queue) Leave(key string) {
	q.mu.Lock()
	defer q.mu.Unlock()
	e := q.entries[key]
	e.trying = false
	q.advance(key, e)
}

// Hold ends the turn of a caller that acquired key as lease h, at time won and
// after the given number of attempts.
func (q *Queue) Hold(key string, h Holder, won clock.Instant, attempts int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	e := q.entries[key]
	e.trying = false
	if !q.fair {
		e.streak = e.streak.next(won, attempts, e.waiting.Len())
	}
	e.setHolder(h)
	q.advance(key, e)
}

// Free records that lease h has ended and gives the turn to the next waiter.
// met indicates that a node denied h because another client held the key there.
// finished indicates that the release round is over.
//
// To give other processes a chance, some releases must finish before the next
// turn starts. In that case Free does nothing and returns false, and the caller
// must call it again with finished set.
func (q *Queue) Free(key string, h Holder, now clock.Instant, met, finished bool) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	e := q.entries[key]
	if e == nil || e.holder != h {
		return true
	}
	if !finished && (q.fair || e.streak.leavesGap()) {
		return false
	}
	e.holder = nil
	e.streak.last = now
	if met && !q.fair {
		e.streak = e.streak.withContention(e.waiting.Len())
	}
	q.advance(key, e)
	return true
}

// Yield returns how long a caller that bypasses the queue should wait before it
// tries to acquire keys, so that other processes can go first. If the caller
// then acquires them, it must call Count.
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

// Count adds h, a lease acquired by bypassing the queue, to this process's
// streak of consecutive leases on key.
func (q *Queue) Count(key string, h Holder, won clock.Instant, attempts int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if e := q.entries[key]; e != nil && e.holder == h && !q.fair {
		e.streak = e.streak.next(won, attempts, e.waiting.Len())
	}
}

// Awaited reports whether a goroutine has the turn for key or is waiting for
// it.
func (q *Queue) Awaited(key string) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	e := q.entries[key]
	return e != nil && (e.trying || e.waiting.Len() > 0)
}

// IsHeld reports whether this process has a valid exclusive lease on key.
func (q *Queue) IsHeld(key string, now clock.Instant) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	e := q.entries[key]
	return e != nil && e.isHeld(now)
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

// setHolder records h as the holder unless it has already ended. Free may
// already have been called for such a lease, and nothing would remove it.
func (e *entry) setHolder(h Holder) {
	e.latest = ErrHeldLocally
	if !h.HasEnded() {
		e.holder = h
	}
}

// entry returns the entry for key, creating it if needed. q.mu must be held.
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

// advance gives the turn to the next waiter if the key is available, or removes
// the entry if it is unused. q.mu must be held.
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
