package pgstore

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/fingerprint"
	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/idempotency/pgstore/internal/txguard"
)

// Begin begins a transaction for an operation that has no key, and therefore no record.
func (s *txStore) Begin(ctx context.Context) (txguard.Tx, error) {
	tx, err := s.begin(ctx, s.isolation)
	if err != nil {
		return nil, err
	}
	if err := execLast(ctx, tx, s.stmts.beginUnrecorded); err != nil {
		tx.rollback(ctx)
		return nil, err
	}
	return &operationTx{driverTx: tx}, nil
}

// Claim begins a transaction and claims r.Key in it, with tombstone as the provisional response. It
// returns the transaction only if the outcome is Created, or a Replay that must wait for a standby.
// A record that expired less than expiryGrace() ago still counts.
func (s *txStore) Claim(ctx context.Context, r idempotency.ClaimRequest, tombstone []byte, expiryGrace func() time.Duration) (txguard.Tx, idempotency.Claim, error) {
	retention := micros(r.Retention) + micros(retentionMargin(r.Retention))
	record := []any{r.Key.String(), string(r.Fingerprint), string(r.Owner), r.Holder, tombstone, retention}
	for attempt := range maxAttempts {
		// Begin each attempt through the pool, because a wrapper may prepare the operation's transaction.
		tx, err := s.begin(ctx, s.isolation)
		if err != nil {
			return nil, idempotency.Claim{}, err
		}
		statement, args := s.stmts.claim, record
		if attempt > 0 {
			statement, args = s.stmts.claimExpired, append(record, micros(expiryGrace()))
		}
		claim, err := s.claimIn(ctx, tx, r, expiryGrace, statement, args)
		if claim.Outcome == idempotency.Replay && claim.needsStandby {
			replay, err := s.beginReplay(ctx, tx, r)
			return replay, claim.Claim, err
		}
		if err == nil && claim.Outcome == idempotency.Created {
			return &operationTx{driverTx: tx, claim: &r, store: s}, claim.Claim, nil
		}
		tx.rollback(ctx)
		if !errors.Is(err, errMayBeFree) {
			return nil, claim.Claim, addRemedy(err)
		}
	}
	return nil, firstAttempt(idempotency.InProgress).Claim, nil
}

// A txClaim is the result of claiming a key in a transaction.
type txClaim struct {
	idempotency.Claim
	needsStandby bool // the record's commit had to wait for a standby, so its replay must too
}

// errMayBeFree indicates that a claim has failed, but may succeed in a new transaction.
var errMayBeFree = errors.New("pgstore: the key may be free")

// claimIn claims the key in tx by executing statement with args, or reports why the key is taken.
func (s *txStore) claimIn(ctx context.Context, tx driverTx, r idempotency.ClaimRequest, expiryGrace func() time.Duration, statement string, args []any) (txClaim, error) {
	n, err := tx.exec(ctx, statement, args...)
	raced := sqlState(err) == "40001" // the record changed after the snapshot was taken
	if err != nil && !raced {
		return txClaim{}, err
	}
	if n == 1 {
		return firstAttempt(idempotency.Created), execLast(ctx, tx, setSavepoint)
	}

	// Read even if another call holds the key's advisory lock: it may be just another replay.
	claim, err := s.readDuplicate(ctx, tx, r, expiryGrace)
	if !errors.Is(err, idempotency.ErrNotFound) {
		return claim, err
	}
	mayBeFree := raced || errors.Is(err, errExpired)
	if !mayBeFree {
		// Either a record is not yet committed, or it was just deleted or rolled back.
		if err := tx.queryRow(ctx, []any{&mayBeFree}, s.stmts.tryLock, r.Key.String()); err != nil {
			return txClaim{}, err
		}
	}
	if mayBeFree {
		return txClaim{}, errMayBeFree
	}
	return firstAttempt(idempotency.InProgress), nil
}

// execLast executes the last statement before the operation starts, and fails if ctx is done by
// then. In that case lib/pq can report success and yet close the connection.
func execLast(ctx context.Context, tx driverTx, statement string) error {
	if _, err := tx.exec(ctx, statement); err != nil {
		return err
	}
	return ctx.Err()
}

// retentionMargin returns the time that a claim adds to the retention. An operation that ends
// within it leaves expires_at unchanged, so that the server need not update the indexes.
func retentionMargin(retention time.Duration) time.Duration {
	return min(retention/100, time.Second)
}

// firstAttempt returns a claim with outcome and Attempt 1, for a record that is not yet committed.
func firstAttempt(outcome idempotency.Outcome) txClaim {
	return txClaim{Claim: idempotency.Claim{Outcome: outcome, Record: idempotency.Record{Attempt: 1}}}
}

// readDuplicate reads the key's committed record after a failed claim, and returns the outcome. A
// record that expired less than expiryGrace() ago still counts. It restarts tx in READ COMMITTED,
// which shows the latest record and cannot abort SERIALIZABLE operations.
func (s *txStore) readDuplicate(ctx context.Context, tx driverTx, r idempotency.ClaimRequest, expiryGrace func() time.Duration) (txClaim, error) {
	if _, err := tx.exec(ctx, restart+s.ownTimeouts); err != nil {
		return txClaim{}, err
	}
	got, now, err := s.read(ctx, tx, r.Key, expiryGrace())
	if err != nil {
		return txClaim{}, err
	}
	stored := fingerprint.Print(got.fingerprint)
	same := stored == r.Fingerprint || slices.Contains(r.Alternates, stored)
	claim, final := claimFromRow(r.Key, got, now, false, same)
	if !final {
		// A guard with a Store was interrupted. Its effects are not tied to its record, so
		// only a Reconciler or an operator can tell whether they happened.
		claim.Outcome, claim.Left = idempotency.Undecided, interruptedRetry
		if claim.Record.Reason == "" {
			claim.Record.Reason = "the lease of a guard that is not transactional expired"
		}
	}
	return txClaim{Claim: claim, needsStandby: got.takenOver.String == synchronousMark}, nil
}

// interruptedRetry is the delay suggested to a retry that finds an interrupted record. It equals
// the default of idempotency.Config.UnknownRetry.
const interruptedRetry = 30 * time.Second
