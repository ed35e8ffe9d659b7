package txguard

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/internal/storecall"
)

// errStandbyStalled is the error of a surplus wait that timed out or was refused; see standbyWaits.
var errStandbyStalled = errors.New("too many replays are waiting for the standby")

// standbyWaits counts the replays that wait for a standby, each on a connection. Once they hold
// half of the pool turns, further ("surplus") replays time out early. They would otherwise starve
// the operations that commit without the standby.
type standbyWaits struct {
	mu      sync.Mutex // guards the fields below
	n       int        // replays that are waiting
	stalled bool       // a wait over the limit timed out; such waits fail at once until any succeeds or all end
}

// begin counts a replay's wait for a standby, and reports whether it is surplus: other such waits
// already hold half of the turns. conns is the pool's limit. A surplus wait fails if w.stalled is
// set. If begin succeeds, the caller must call end.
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

// end stops counting a replay's wait for a standby, which returned err. errStandbyStalled makes later
// waits over the limit fail at once. A success, or the end of the last wait, allows them again.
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

// stallTimeout returns how long a replay waits for a standby if such waits already hold half of the
// pool turns. It also limits the wait in retainRecord.
func (s *session) stallTimeout() time.Duration { return min(time.Second, s.Config.StoreTimeout/2) }

// awaitStandby ends tx, and returns nil once a standby has its record, which may then be replayed.
func (s *session) awaitStandby(ctx context.Context, tx ReplayTx) (err error) {
	surplus, err := s.standby.begin(s.db.MaxConns())
	if err != nil {
		tx.Rollback(ctx)
		return err
	}
	defer func() { s.standby.end(err) }()
	if !surplus {
		return tx.AwaitStandby(ctx)
	}
	limited, cancel := context.WithTimeoutCause(ctx, s.stallTimeout(), errStandbyStalled)
	defer cancel()
	err = tx.AwaitStandby(limited)
	if err != nil && context.Cause(limited) == errStandbyStalled {
		return errStandbyStalled
	}
	return err
}

// retainRecord restarts a record's retention after its replay has failed to wait for a standby. The
// caller is told to retry, which would execute the operation again if the outage outlasted the
// record. After stallTimeout, or once ctx is done, the store call continues in the background.
func (s *session) retainRecord(ctx context.Context, tx ReplayTx) {
	// Ignore the error, because the next failed replay tries again.
	storecall.AwaitFor(ctx, &s.Calls, s.stallTimeout(), func(ctx context.Context) (struct{}, error) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), s.Config.StoreTimeout)
		defer cancel()
		return struct{}{}, tx.Retain(ctx)
	})
}
