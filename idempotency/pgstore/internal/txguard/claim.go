package txguard

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/fingerprint"
	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/internal/storecall"
	"github.com/quorumlock/quorumlock/internal/txscope"
)

// Claim waits for a connection, begins a transaction and, unless the call has NoRecord, claims the
// key in it. If the outcome is Created, it sets s.tx.
func (s *session) Claim(ctx context.Context, r idempotency.ClaimRequest, polling bool) (idempotency.Claim, error) {
	begun := s.Config.Clock.Now()
	if err := s.awaitTurn(ctx, polling); err != nil {
		s.trace(ctx, "claim", begun, err)
		return idempotency.Claim{}, storecall.Wrap(s.caller, "claim", err)
	}
	opened := make(chan *turnTx, 1)
	accepted := false
	defer func() {
		if !accepted { // the claim may succeed after its timeout, or a hook may have panicked
			s.discard(context.WithoutCancel(ctx), opened)
		}
	}()
	// Start a new timeout after the wait, because an SQL driver closes the connection if a statement times out.
	claim, err := storecall.AwaitFor(ctx, &s.Calls, s.Config.StoreTimeout, func(ctx context.Context) (idempotency.Claim, error) {
		defer close(opened)
		tx, claim, err := s.openInTurn(ctx, r)
		opened <- tx
		return claim, err
	})
	if replay := s.replay.Load(); err != nil && replay != nil {
		s.retainRecord(ctx, *replay)
		err = fmt.Errorf("%w: %w", txscope.ErrNotReplicated, err)
	}
	if err == nil && claim.Outcome == idempotency.Created && !polling && s.mayHaveMissedRecord() {
		err = errWaitedTooLong
	}
	s.trace(ctx, "claim", begun, err)
	if err != nil {
		return idempotency.Claim{}, storecall.Wrap(ctx, "claim", err)
	}
	accepted = true
	s.tx = <-opened
	return claim, nil
}

// Undo rolls back the transaction of the latest claim, if it is open, which frees the key.
func (s *session) Undo(ctx context.Context) {
	tx := s.tx
	s.tx = nil
	if tx != nil {
		s.rollback(context.WithoutCancel(ctx), tx)
	}
}

// PollGroup returns one group for all requests, because a record's fingerprint is hidden until the commit.
func (s *session) PollGroup() fingerprint.Print { return "" }

// Retained ignores an outage, because a record is lost only together with its operation's writes.
func (s *session) Retained(idempotency.Claim, bool) time.Duration { return s.Config.Retention }

// openInTurn calls open for a caller that holds a pool turn. The returned transaction keeps that
// turn. If there is none, the turn ends at once.
func (s *session) openInTurn(ctx context.Context, r idempotency.ClaimRequest) (held *turnTx, _ idempotency.Claim, _ error) {
	defer func() {
		if held == nil {
			s.turns.end()
		}
	}()
	tx, claim, err := s.open(ctx, r)
	if tx != nil {
		held = &turnTx{Tx: tx, endTurn: sync.OnceFunc(s.turns.end)}
	}
	return held, claim, err
}

// open begins a transaction and claims the key in it, unless the call has NoRecord. A replay may wait
// for a standby here. open returns the transaction only if the outcome is Created.
func (s *session) open(ctx context.Context, r idempotency.ClaimRequest) (Tx, idempotency.Claim, error) {
	if s.NoRecord {
		tx, err := s.db.Begin(ctx)
		return tx, idempotency.Claim{Outcome: idempotency.Created, Record: idempotency.Record{Attempt: 1}}, err
	}
	tombstone := s.Encode(idempotency.Result{Tombstone: true})
	tx, claim, err := s.db.Claim(ctx, r, tombstone, s.expiryGrace)
	if replay, ok := tx.(ReplayTx); ok {
		s.replay.Store(&replay)
		return nil, claim, s.awaitStandby(ctx, replay)
	}
	return tx, claim, err
}

// expiryGrace returns how long ago a record may have expired and still make this call a duplicate.
// It is zero unless the request is windowed. Then it is the time since the call arrived, so that a
// busy pool or a slow commit cannot delay a duplicate past the window.
func (s *session) expiryGrace() time.Duration {
	if s.Window == 0 {
		return 0
	}
	return s.Config.Clock.Now().Lower(s.arrived)
}

var errWaitedTooLong = errors.New("a request without a key has waited so long that the record of an identical one may have been deleted")

// mayHaveMissedRecord reports whether a windowed record that existed when the call arrived may since
// have been deleted. It does not apply to a poll, for which the Guard counts from the previous one.
func (s *session) mayHaveMissedRecord() bool {
	return s.Window > 0 && s.Config.Clock.Now().Upper(s.arrived) >= ExpiryGrace
}

// discard rolls back the transaction that arrives on opened, if any, in the background.
func (s *session) discard(ctx context.Context, opened <-chan *turnTx) {
	s.Calls.After(ctx, 0, func() {
		if tx := <-opened; tx != nil {
			s.rollback(ctx, tx)
		}
	})
}
