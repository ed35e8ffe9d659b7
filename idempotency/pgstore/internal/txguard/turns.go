package txguard

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/internal/random"
)

// poolTurns keeps a transactional Guard from taking every connection of its pool, so that an
// operation can also query the pool. A turn is the right to use one connection.
type poolTurns struct {
	mu        sync.Mutex    // guards the fields below, and those of each waiter
	conns     int           // the pool's connection limit at the latest take, or zero if it has none
	taken     int           // turns (connections) in use
	waiters   []*turnWaiter // calls that wait for a turn, in no order
	handovers uint64        // total number of turns granted to waiters
}

// A turnWaiter is a call that waits for a turn, the right to use one connection of the pool.
type turnWaiter struct {
	granted   chan struct{} // closed when the call has a turn
	index     int           // in poolTurns.waiters, or -1 once it is removed
	handovers uint64        // poolTurns.handovers when the wait began; shows if others were served since
}

// turnsFor returns how many of a pool's conns connections a Guard uses: all but one spare, through which
// operations can query the pool. A pool of one or two has no spare: it would cost at least half.
func turnsFor(conns int) int {
	if conns <= 2 {
		return conns
	}
	return conns - 1
}

// take takes a turn and returns nil, or returns a new waiter if no turn is free. conns is the
// pool's current connection limit.
func (p *poolTurns) take(conns int) *turnWaiter {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.conns = conns
	p.handOver() // the limit may have risen
	if p.hasFreeTurn() {
		p.taken++
		return nil
	}
	w := &turnWaiter{granted: make(chan struct{}), index: len(p.waiters), handovers: p.handovers}
	p.waiters = append(p.waiters, w)
	return w
}

// end returns a turn whose connection is now free, and offers it to the waiters.
func (p *poolTurns) end() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.taken--
	p.handOver()
}

// trySpare gives w the pool's spare connection if it is free and w is the only waiter, as in a
// program with one worker for each connection. It reports whether w now has a turn.
//
// It refuses if another waiter was served while w waited. Every burst ends with one such waiter,
// which would take the spare just when the running operations need it.
func (p *poolTurns) trySpare(w *turnWaiter) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if w.index < 0 {
		return true
	}
	alone := len(p.waiters) == 1 && w.handovers == p.handovers
	if !alone || p.taken >= p.conns {
		return false
	}
	p.grant(w)
	return true
}

// leave ends the wait of w. If w has just received a turn, another waiter gets it.
func (p *poolTurns) leave(w *turnWaiter) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if w.index >= 0 {
		p.remove(w)
		return
	}
	p.taken--
	p.handOver()
}

// The methods below require p.mu.

func (p *poolTurns) hasFreeTurn() bool { return p.conns <= 0 || p.taken < turnsFor(p.conns) }

// handOver gives the free turns to random waiters. Under overload, the oldest waiter is the one
// whose client is about to leave, so serving in order would complete no request in time.
//
// Do not favor long waits either. Consecutive calls of a sorted batch update the same row, and
// would hold connections while blocking each other.
func (p *poolTurns) handOver() {
	for len(p.waiters) > 0 && p.hasFreeTurn() {
		p.grant(p.waiters[random.N(int64(len(p.waiters)))])
	}
}

// grant gives w a turn and wakes it.
func (p *poolTurns) grant(w *turnWaiter) {
	p.remove(w)
	p.taken++
	p.handovers++
	close(w.granted)
}

// remove takes w off the list of calls that wait for a connection, without granting it one. It requires p.mu.
func (p *poolTurns) remove(w *turnWaiter) {
	last := len(p.waiters) - 1
	moved := p.waiters[last]
	moved.index = w.index
	p.waiters[w.index] = moved
	p.waiters[last] = nil
	p.waiters = p.waiters[:last]
	w.index = -1
}

// awaitTurn waits up to StoreTimeout for the right to use a connection of the pool. If it succeeds,
// the caller must end that turn with poolTurns.end.
func (s *session) awaitTurn(ctx context.Context, polling bool) error {
	conns := s.db.MaxConns()
	w := s.turns.take(conns)
	if w == nil {
		return nil
	}
	for _, d := range splitWait(s.Config.StoreTimeout, s.timeLeft(polling)) {
		if err := s.awaitGrant(ctx, w, d); err != nil {
			s.turns.leave(w)
			return fmt.Errorf("wait for a connection: %w", err)
		}
		if s.turns.trySpare(w) {
			return nil
		}
	}
	s.turns.leave(w)
	return fmt.Errorf("%w: the pool has no free connection (the guard may use %d of %d), or the server does not reply",
		context.DeadlineExceeded, turnsFor(conns), conns)
}

// timeLeft returns the time until the caller stops waiting for a claim, so that awaitTurn can try
// the spare connection before then. It returns zero if only StoreTimeout limits the wait.
//
// It ignores a deadline that also covers the operation, as an HTTP request's does. Starting just before
// it would not save the request, and would take the spare connection from the running operations.
func (s *session) timeLeft(polling bool) time.Duration {
	if polling {
		return s.Wait - s.Config.Clock.Now().Lower(s.arrived)
	}
	deadline, ok := s.caller.Deadline()
	if !ok || s.SharedDeadline {
		return 0
	}
	return time.Until(deadline)
}

// claimReserve is how long before its deadline, at most, a waiter tries the spare connection, which
// may still have to be opened.
const claimReserve = time.Second

// splitWait divides a wait of timeout for a turn into one or two periods, after each of which the
// waiter tries the pool's spare connection. left is the time until the caller gives up, or zero. If
// it ends early enough, the first period ends shortly before it.
func splitWait(timeout, left time.Duration) []time.Duration {
	first := left - min(left/2, claimReserve)
	if first <= 0 || first >= timeout {
		return []time.Duration{timeout}
	}
	return []time.Duration{first, timeout - first}
}

// awaitGrant waits until w has a turn or d has elapsed. It fails if the call is canceled.
func (s *session) awaitGrant(ctx context.Context, w *turnWaiter, d time.Duration) error {
	timer := s.Config.Clock.NewTimer(d)
	defer timer.Stop()
	select {
	case <-w.granted:
	case <-timer.C():
	case <-ctx.Done():
	case <-s.caller.Done(): // ctx may outlast the caller, which only a claim in flight needs
	}
	return cmp.Or(s.caller.Err(), ctx.Err())
}

// A turnTx is a transaction with its turn, the right to use a connection.
type turnTx struct {
	Tx
	endTurn func() // gives the turn back once the connection is free; further calls do nothing
}

// Interrupt tries to roll back during the operation. If that frees the connection, it returns the
// pool turn and reports true.
func (t *turnTx) Interrupt() bool {
	freed := t.Tx.Interrupt()
	if freed {
		t.endTurn()
	}
	return freed
}
