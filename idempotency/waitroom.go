package idempotency

import (
	"sync"
	"sync/atomic"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/fingerprint"
)

// A roomID identifies the calls to which a store gives the same answer while an execution runs.
type roomID struct {
	key         Key
	fingerprint fingerprint.Print
}

// A waitRoom holds this process's duplicates of one running execution. One of them at a time polls
// the store for all.
type waitRoom struct {
	id      roomID
	members int // guarded by waitRooms.mu

	pollLock chan struct{} // full while a member polls
	polled   clock.Instant // when the latest claim ended; guarded by pollLock

	result  atomic.Pointer[pollResult]
	decided chan struct{} // closed once result shows no running execution
}

func (r *waitRoom) latest() pollResult { return *r.result.Load() }

// waitRooms holds the rooms that have members and are not settled.
type waitRooms struct {
	mu   sync.Mutex // guards open
	open map[roomID]*waitRoom

	claims sync.Map // from roomID to a channel that endClaim closes
}

// startClaim announces a claim that may open the room for id, and returns nil. The caller must then
// call endClaim. If another such claim is in flight, it returns a channel that is closed at its end.
func (w *waitRooms) startClaim(id roomID) <-chan struct{} {
	ended, loaded := w.claims.LoadOrStore(id, make(chan struct{}))
	if !loaded {
		return nil
	}
	return ended.(chan struct{})
}

func (w *waitRooms) endClaim(id roomID) {
	ended, _ := w.claims.LoadAndDelete(id)
	close(ended.(chan struct{}))
}

// joinOpen joins the room for id, or returns nil if there is none.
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

// join joins the room for id. If there is none, it opens one that starts from s.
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

func (w *waitRooms) leave(room *waitRoom) {
	w.mu.Lock()
	defer w.mu.Unlock()
	room.members--
	if room.members == 0 && w.open[room.id] == room {
		delete(w.open, room.id)
	}
}

// publish makes s the latest pollResult of room, and settles the room unless an execution is running.
// The caller must hold room.pollLock.
func (w *waitRooms) publish(room *waitRoom, s pollResult) {
	w.mu.Lock()
	defer w.mu.Unlock()
	room.result.Store(&s)
	if s.claim.Outcome != InProgress {
		delete(w.open, room.id)
		close(room.decided)
	}
}
