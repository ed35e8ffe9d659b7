package idempotency

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/internal/guardaccess"
)

// errStandbyStalled ends a surplus wait.
var errStandbyStalled = errors.New("too many replays are waiting for the standby")

// standbyWaits counts the replays that wait for a standby. Those beyond half of the turns are
// surplus, and give up if the standby stalls. They would otherwise starve the operations that
// commit without it.
type standbyWaits struct {
	mu      sync.Mutex // guards the fields below
	n       int
	stalled bool // a surplus wait has timed out, and the others have not been confirmed
}

// begin begins a wait, unless it is surplus and the standby has stalled. conns is the pool's
// current limit. If begin succeeds, the caller must call end.
func (w *standbyWaits) begin(conns int) (surplus bool, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	surplus = conns > 0 && w.n >= max(turnsFor(conns)/2, 1)
	if surplus && w.stalled {
		return true, errStandbyStalled
	}
	w.n++
	return surplus, nil
}

// end ends a wait whose result is err.
func (w *standbyWaits) end(err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.n--
	switch {
	case err == nil, w.n == 0:
		w.stalled = false
	case errors.Is(err, errStandbyStalled):
		w.stalled = true
	}
}

// stallTimeout returns how long a commit may take before its server counts as stalled.
func (g *Guard) stallTimeout() time.Duration { return min(time.Second, g.config.StoreTimeout/2) }

// awaitStandby ends tx, and returns nil if its record may be replayed.
func (g *Guard) awaitStandby(ctx context.Context, tx guardaccess.ReplayTx) (err error) {
	surplus, err := g.standby.begin(g.txStore.MaxConns())
	if err != nil {
		tx.Rollback(ctx)
		return err
	}
	defer func() { g.standby.end(err) }()
	if !surplus {
		return tx.AwaitStandby(ctx)
	}
	limited, cancel := context.WithTimeoutCause(ctx, g.stallTimeout(), errStandbyStalled)
	defer cancel()
	err = tx.AwaitStandby(limited)
	if err != nil && context.Cause(limited) == errStandbyStalled {
		return errStandbyStalled
	}
	return err
}

// retainRecord restarts the retention after a failed replay. The caller is told to retry, which
// would execute the operation again if the outage outlasted the record. If the server stalls or
// ctx is done, the store call continues in the background.
func (g *Guard) retainRecord(ctx context.Context, tx guardaccess.ReplayTx) {
	// Ignore the error, because the next failed replay tries again.
	awaitWithTimeout(ctx, g, g.stallTimeout(), func(ctx context.Context) (struct{}, error) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), g.config.StoreTimeout)
		defer cancel()
		return struct{}{}, tx.Retain(ctx)
	})
}
