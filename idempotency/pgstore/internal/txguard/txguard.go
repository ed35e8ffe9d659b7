// Package txguard is the driver of the transactional guard. The claim, the operation's writes and
// the result commit together or not at all. So there is no lease, and no store call is repeated:
// after a failure, the transaction that it belonged to is gone.
//
// A session waits for a connection (turns.go), claims the key in a transaction (claim.go), gives
// the operation a scope for its locks and AfterCommit functions (scope.go), and commits or rolls
// back (run.go). The SQL is behind the interface [DB].
package txguard

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/internal/storecall"
	"github.com/quorumlock/quorumlock/internal/txscope"
)

// New returns a transactional Guard on db, which it does not use yet. Its errors name the settings
// as fields of pgstore.TxConfig.
func New(db DB, c idempotency.Config) (*idempotency.Guard, error) {
	if err := validate(c); err != nil {
		return nil, err
	}
	d := &driver{db: db}
	if c.StoreTimeout == 0 {
		// A claim may have to wait for a connection until another execution ends.
		defaults, _ := idempotency.Open(d, db, c).Settings()
		c.StoreTimeout = max(defaults.StoreTimeout, defaults.ExecTimeout)
	}
	return idempotency.Open(d, db, c), nil
}

// validate returns an error listing the invalid settings of c, which has no defaults yet.
func validate(c idempotency.Config) error {
	var errs []error
	check := func(name string, d time.Duration) {
		if d != 0 && d < time.Millisecond {
			errs = append(errs, storecall.Invalidf("TxConfig.%s is %v: want at least 1ms, or 0 for the default", name, d))
		}
	}
	check("Retention", c.Retention)
	check("ExecTimeout", c.ExecTimeout)
	check("StoreTimeout", c.StoreTimeout)
	if c.MaxResponse < 0 {
		errs = append(errs, storecall.Invalidf("TxConfig.MaxResponse is %d: want a positive size, or 0 for the default", c.MaxResponse))
	}
	return errors.Join(errs...)
}

// driver implements [idempotency.Driver].
type driver struct {
	db      DB
	turns   poolTurns    // limits the connections in use
	standby standbyWaits // replays that are waiting for a standby
}

func (d *driver) Transactional() bool { return true }

func (d *driver) Lister() (idempotency.Lister, error) {
	return nil, storecall.Invalidf("a transactional guard needs no Sweep: sweep other guards' records with a Guard that has a Reconciler")
}

// Begin rejects RunDegraded, and a call inside another transactional execution.
func (d *driver) Begin(ctx context.Context, call *idempotency.Call) (idempotency.Session, error) {
	if call.RunDegraded {
		return nil, storecall.Invalidf("Request.RunDegraded is set: a transactional guard cannot run an operation without its database")
	}
	if outer := txscope.From(ctx); outer != nil && outer.Running() != nil {
		return nil, storecall.Invalidf("nested Do: a second transaction would commit separately and could deadlock the pool; write through the enclosing one")
	}
	return &session{driver: d, Call: call, caller: ctx, arrived: call.Config.Clock.Now()}, nil
}

// A session implements [idempotency.Session].
type session struct {
	*driver
	*idempotency.Call
	caller  context.Context // the context passed to Do
	arrived clock.Instant   // when the call began

	tx              *turnTx // the open transaction; set by a claim whose outcome is Created, until Undo or Finish
	scope           *scope  // set by Start
	stopTimer       func()  // frees the timer of the operation's context; set by Start
	committed       bool    // the operation's writes have committed
	maybeCommitting bool    // the commit of those writes is unconfirmed, and may still be running

	// replay is the transaction of a duplicate that waits for a standby. open sets it before the
	// wait: a timeout loses open's result, but Claim must still extend the record's retention and
	// report ErrNotReplicated.
	replay atomic.Pointer[ReplayTx]
}

// trace reports a step that started at begun to the Called hook.
func (s *session) trace(ctx context.Context, step string, begun clock.Instant, err error) {
	s.Calls.Trace(ctx, s.Key.Operation, step, 1, s.Config.Clock.Now().Lower(begun), err)
}
