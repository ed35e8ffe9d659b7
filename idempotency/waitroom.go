package idempotency

import (
	"sync"
	"sync/atomic"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/fingerprint"
)

// A roomID identifies the duplicates that can share a waitRoom, because their claims get one outcome.
type roomID struct {
	key   Key               // the key that the duplicates share
	group fingerprint.Print // see Session.PollGroup
}

// A waitRoom holds this process's duplicates of one running execution. One at a time polls the store for all.
type waitRoom struct {
	id      roomID // what the waiting duplicates have in common; the room's key in waitRooms.open
	members int    // number of duplicates that wait for the execution; guarded by waitRooms.mu

	pollLock chan struct{} // a mutex: full while one waiting call polls the store for all
	polled   clock.Instant // when the latest poll of the store ended; guarded by pollLock

	result  atomic.Pointer[pollResult] // what the latest poll of the store showed
	decided chan struct{}              // closed once a poll finds no execution in progress
}

// latest returns what the latest poll of the store showed about the execution that r's duplicates wait for.
func (r *waitRoom) latest() pollResult { return *r.result.Load() }

// waitRooms holds a waitRoom for each running execution that has duplicates waiting in this process.
type waitRooms struct {
	mu   sync.Mutex           // guards open
	open map[roomID]*waitRoom // the groups of duplicates that still wait for a running execution

	// claims maps the roomID of each claim in flight to a channel that is closed when it
	// ends. Identical requests wait for that, so that a burst does not send one claim each to the store.
	claims sync.Map
}

// startClaim registers the caller's claim for id and returns nil; the caller must then call endClaim. If
// another claim for id is in flight, it instead returns a channel that is closed when that one ends.
func (w *waitRooms) startClaim(id roomID) <-chan struct{} {
	ended, loaded := w.claims.LoadOrStore(id, make(chan struct{}))
	if !loaded {
		return nil
	}
	return ended.(chan struct{})
}

// endClaim wakes the identical requests that wait for the caller's claim, which startClaim registered.
func (w *waitRooms) endClaim(id roomID) {
	ended, _ := w.claims.LoadAndDelete(id)
	close(ended.(chan struct{}))
}

// joinOpen adds the caller to the duplicates that wait in the room for id, or returns nil if none do.
func (w *waitRooms) joinOpen(id roomID) *waitRoom {
	w.mu.Lock()
	defer w.mu.Unlock()
	room := w.open[id]
	if room == nil {
		return nil
	}
	room.members++
	return room
}

// join adds the caller to the duplicates that wait in the room for id, and returns that room. It
// creates a missing room, with s as its first poll result.
func (w *waitRooms) join(id roomID, s pollResult) *waitRoom {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.open == nil {
		w.open = map[roomID]*waitRoom{}
	}
	room := w.open[id]
	if room == nil {
		room = &waitRoom{id: id, pollLock: make(chan struct{}, 1), polled: s.sent, decided: make(chan struct{})}
		room.result.Store(&s)
		w.open[id] = room
	}
	room.members++
	return room
}

// leave removes the caller from the duplicates in room, and forgets the room once it is empty.
func (w *waitRooms) leave(room *waitRoom) {
	w.mu.Lock()
	defer w.mu.Unlock()
	room.members--
	if room.members == 0 && w.open[room.id] == room {
		delete(w.open, room.id)
	}
}

// publish makes s the latest poll result of room. If s shows no execution in progress, it wakes the
// waiting duplicates and admits no more. The caller must hold room.pollLock.
func (w *waitRooms) publish(room *waitRoom, s pollResult) {
	w.mu.Lock()
	defer w.mu.Unlock()
	room.result.Store(&s)
	if s.claim.Outcome != InProgress {
		delete(w.open, room.id)
		close(room.decided)
	}
}
