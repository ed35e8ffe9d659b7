package idempotency

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/guardaccess"
)

// errStandbyStalled ends a wait that is surplus or blocks claims.
var errStandbyStalled = errors.New("the standby has stalled, and other calls need the connection")

// standbyWaits counts the replays that wait for a standby. Those beyond half of the turns are
// surplus, and give up if the standby stalls. They would otherwise starve the operations that
// commit without it.
//
// The rest can still fill a pool of one, or that of a proxy. So any stalled wait yields its
// connection if claims make no progress.
type standbyWaits struct {
	pending atomic.Int64                  // claims that wait for a turn or for the store
	served  atomic.Uint64                 // claims that the store has answered
	yielded atomic.Pointer[clock.Instant] // when a wait last yielded, unless one has been confirmed since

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
	if err == nil {
		w.yielded.Store(nil)
	}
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
	// Leave a yielded connection to the blocked claims.
	if at := g.standby.yielded.Load(); at != nil && g.config.Clock.Now().Lower(*at) < g.stallTimeout() {
		tx.Rollback(ctx)
		return errStandbyStalled
	}
	surplus, err := g.standby.begin(g.txStore.MaxConns())
	if err != nil {
		tx.Rollback(ctx)
		return err
	}
	defer func() { g.standby.end(err) }()
	var watcher sync.WaitGroup
	defer watcher.Wait()
	limited, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	watcher.Go(func() { cancel(g.watchWait(limited, surplus)) })
	err = tx.AwaitStandby(limited)
	if err != nil && context.Cause(limited) == errStandbyStalled {
		return errStandbyStalled
	}
	return err
}

// watchWait returns errStandbyStalled when a wait must give up, or another error when ctx is done.
func (g *Guard) watchWait(ctx context.Context, surplus bool) error {
	if err := clock.Sleep(ctx, g.config.Clock, g.stallTimeout()); err != nil {
		return err
	}
	if surplus {
		return errStandbyStalled
	}
	w := &g.standby
	for {
		served := w.served.Load()
		pending := w.pending.Load()
		if err := clock.Sleep(ctx, g.config.Clock, g.stallTimeout()/2); err != nil {
			return err
		}
		if pending > 0 && w.served.Load() == served {
			w.yielded.Store(new(g.config.Clock.Now()))
			return errStandbyStalled
		}
	}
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
