package idempotency

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/guardaccess"
)

// standbyWaits limits the replays that wait for a standby to half of the turns. While the standby
// is down, they would otherwise starve the operations that commit without it.
type standbyWaits struct {
	mu    sync.Mutex // guards the fields below
	n     int
	ended chan struct{} // closed when a wait ends; nil unless a replay was turned away
}

// tryBegin begins a wait and returns nil, or returns a channel that is closed when another wait
// ends. conns is the pool's current limit.
func (w *standbyWaits) tryBegin(conns int) <-chan struct{} {
	w.mu.Lock()
	defer w.mu.Unlock()
	if conns <= 0 || w.n < max(turnsFor(conns)/2, 1) {
		w.n++
		return nil
	}
	if w.ended == nil {
		w.ended = make(chan struct{})
	}
	return w.ended
}

func (w *standbyWaits) end() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.n--
	if w.ended != nil {
		close(w.ended)
		w.ended = nil
	}
}

// A standbyReplay follows a claim that may find a record that a standby lacks.
type standbyReplay struct {
	// tx is set once the claim has found such a record. The claim's result cannot report that,
	// because the driver may not return in time.
	tx atomic.Pointer[guardaccess.ReplayTx]

	// postponed is set if the claim did not wait for the standby, and must be repeated after the
	// channel is closed. Read it only after the claim has succeeded.
	postponed <-chan struct{}
}

// awaitOrPostpone ends tx. It waits for the standby, unless too many replays already do.
func (r *standbyReplay) awaitOrPostpone(ctx context.Context, g *Guard, tx guardaccess.ReplayTx) error {
	r.tx.Store(&tx)
	r.postponed = g.standby.tryBegin(g.txStore.MaxConns())
	if r.postponed != nil {
		return tx.Rollback(ctx)
	}
	defer g.standby.end()
	return tx.AwaitStandby(ctx)
}

// repeatPostponed repeats a postponed claim until it is no longer postponed, or StoreTimeout has elapsed.
func (c *txCall) repeatPostponed(ctx context.Context, r *standbyReplay) (Claim, error) {
	config := &c.guard.config
	timer := config.Clock.NewTimer(config.StoreTimeout)
	defer timer.Stop()
	for {
		if err := c.awaitOtherReplay(ctx, r.postponed, timer); err != nil {
			return Claim{}, storeCallError(c.caller, "claim", fmt.Errorf("wait for other replays: %w", err))
		}
		r.postponed = nil
		claim, err := c.claimInTurn(ctx, r)
		if err != nil || r.postponed == nil {
			return claim, err
		}
	}
}

func (c *txCall) awaitOtherReplay(ctx context.Context, ended <-chan struct{}, timeout clock.Timer) error {
	select {
	case <-timeout.C():
		return context.DeadlineExceeded
	case <-ended:
	case <-ctx.Done():
	case <-c.caller.Done():
	}
	return cmp.Or(c.caller.Err(), ctx.Err())
}

// retain keeps the record of a failed replay, in the background. The caller is told to retry, which
// would execute the operation again if the outage outlasted the record.
func (g *Guard) retain(ctx context.Context, tx guardaccess.ReplayTx) {
	ctx = context.WithoutCancel(ctx)
	g.runAfter(ctx, 0, func() {
		ctx, cancel := context.WithTimeout(ctx, g.config.StoreTimeout)
		defer cancel()
		_ = tx.Retain(ctx) // the next failed replay tries again
	})
}
