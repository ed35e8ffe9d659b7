package turn

import (
	"context"
	"time"

	"github.com/quorumlock/quorumlock/clock"
)

// maxGroup limits the size of a group of readers. It is about half of node.MaxReaders, so that one
// process does not take all of a key's shared leases at once.
const maxGroup = 127

// readers is the state of the readers in a key's local queue.
type readers struct {
	inGroup   int           // members of the current group that have not finished their attempt
	limit     int           // largest size of the next group
	admitted  bool          // a reader has acquired the key since the queue was last empty
	fullSince clock.Instant // when an attempt first found too many readers on the key; Admit resets it
}

// Admit is called by a reader that has the turn and has acquired a shared lease on key. It starts a
// group of readers and reports whether it did. If not, the caller must still call [Queue.Leave].
//
// The group consists of the readers at the front of the queue. Each receives w and
// makes one attempt. It then calls [Queue.EndGroupAttempt], or [Queue.RequeueReader] to keep waiting.
func (q *Queue) Admit(key string, w Wait) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	e := q.entries[key]
	e.overload.recordLease(&e.waiting)
	r := &e.readers
	for ; r.inGroup < r.limit && e.waiting.Len() > 0 && e.waiting.Front().Value.(*waiter).reads; r.inGroup++ {
		e.giveTurn(Turn{InGroup: true, Wait: w})
	}
	r.limit, r.admitted, r.fullSince = min(2*r.limit+1, maxGroup), true, clock.Instant{}
	return r.inGroup > 0
}

// EndGroupAttempt ends the attempt of a member of key's group, and reports whether it was the last.
// In that case the caller has the turn, and must end the group's Wait and call [Queue.Leave].
func (q *Queue) EndGroupAttempt(key string) (last bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	r := &q.entries[key].readers
	r.inGroup--
	return r.inGroup == 0
}

// RequeueReader ends a group member's failed attempt, and waits at the front of the queue for its
// next turn. If the caller was the group's last member, it gets the turn at once, last is true, and
// it must end the group's Wait.
func (q *Queue) RequeueReader(ctx context.Context, c Caller) (t Turn, last bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	e := q.entries[c.Key]
	e.readers.inGroup--
	if e.readers.inGroup == 0 {
		return Turn{Mine: true, Queued: true, LastFailure: e.lastFailure}, true
	}
	return q.await(ctx, c, e, e.waiting.PushFront), false
}

// RecordFull records that an attempt failed because key has too many readers. Groups then start small
// again, because most of their attempts would fail. It returns how long that limit has blocked this
// process's readers, and whether one of them acquired the key before that.
func (q *Queue) RecordFull(key string, now clock.Instant) (stopped time.Duration, admitted bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	r := &q.entries[key].readers
	r.limit = 0
	if r.fullSince.IsZero() {
		r.fullSince = now
	}
	return now.Lower(r.fullSince), r.admitted
}
