package pgstore

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/idempotency/pgstore/internal/txguard"
)

// errConcurrentUpdate indicates that every try conflicted with another write to
// the record. It is not a final answer, so the call may be retried.
var errConcurrentUpdate = errors.New("pgstore: record was modified concurrently on every try")

// priorRow holds a record's owner and state from before a statement. If that changed nothing, they show why.
type priorRow struct {
	owner sql.NullString // the owner's token before Complete or Abandon ran; NULL if there was no record
	state sql.NullString // the record's state before Complete or Abandon ran; NULL if there was no record
}

func (p priorRow) matches(owner idempotency.Token, state idempotency.State) bool {
	return p.owner.String == string(owner) && p.state.String == state.String()
}

// Complete implements [idempotency.Store]: it stores the owner's result, and marks the record SUCCESS.
func (s *Store) Complete(ctx context.Context, r idempotency.CompleteRequest) (idempotency.Completion, error) {
	began := sql.NullTime{Time: r.StartedAt, Valid: !r.StartedAt.IsZero()}
	response := r.Response
	if response == nil {
		response = []byte{} // NULL is reserved for records that are not complete
	}
	for range maxAttempts {
		var done bool
		var prior priorRow
		err := s.queryRow(ctx, []any{&done, &prior.owner, &prior.state}, s.stmts.complete,
			r.Key.String(), string(r.Owner), response, micros(r.Retention), string(r.Fingerprint), r.Attempt, began)
		switch {
		case err != nil:
			return 0, err
		case done && !prior.owner.Valid:
			return idempotency.Restored, nil
		case done:
			return idempotency.Stored, nil
		case prior.matches(r.Owner, idempotency.StateSuccess):
			return idempotency.AlreadyStored, nil
		case prior.owner.Valid && prior.owner.String != string(r.Owner):
			return 0, idempotency.ErrLeaseLost
		}
		// The row changed during the statement, so try again.
	}
	return 0, errConcurrentUpdate
}

// CompleteTx stores result in the record of ex as part of tx, so that the
// record and the operation's own writes commit atomically. Call it immediately
// before committing, because claims and renewals of the key block until tx
// ends. After the commit, the [idempotency.Func] should return the same result.
//
// If CompleteTx returns an error, tx must be rolled back. [idempotency.ErrLeaseLost] means that the
// record is missing, was taken over, or is already complete, for example because an earlier commit
// succeeded but its reply was lost. The Func should return that error; a retry will determine the
// outcome.
//
// Under REPEATABLE READ or SERIALIZABLE isolation, CompleteTx fails with
// SQLSTATE 40001 if the lease was renewed after the first query of tx. The Guard
// renews it every third of [idempotency.Config.Lease], 5 seconds by default. A
// shorter transaction can be retried, but a longer one fails every time. For
// such a transaction, use READ COMMITTED, or set Lease to four times
// [idempotency.Config.ExecTimeout] so that the execution ends before the first
// renewal. A longer lease also delays the takeover after a crash. Other
// serialization failures, in CompleteTx or the commit, can be retried as usual.
// For an HTTP request without a key, the lease is the KeylessWindow.
//
// For a pgx transaction, use [CompletePgx].
func (s *Store) CompleteTx(ctx context.Context, tx *sql.Tx, ex *idempotency.Execution, result idempotency.Result) error {
	return s.completeWith(ctx, tx.ExecContext, ex, result)
}

// An execFunc executes a statement in the caller's transaction.
type execFunc func(ctx context.Context, statement string, args ...any) (sql.Result, error)

// completeWith stores result in the record of ex through exec, for CompleteTx and CompletePgx.
func (s *Store) completeWith(ctx context.Context, exec execFunc, ex *idempotency.Execution, result idempotency.Result) error {
	r := ex.Completion(result)
	err := addRemedy(checkUpdated(exec(ctx, s.stmts.completeTx, r.Key.String(), micros(r.Retention), r.Response, string(r.Owner))))
	if sqlState(err) == "40001" {
		return fmt.Errorf("pgstore: %w: %s", err, renewalRemedy)
	}
	if cause := context.Cause(ctx); err != nil && cause != nil && !errors.Is(err, cause) {
		return fmt.Errorf("%w: %w", err, cause) // drivers report only that the context was canceled
	}
	return err
}

// Abandon gives up a record whose current attempt had no effect. It deletes the record, or leaves
// it UNKNOWN if an earlier attempt may have taken effect. It implements [idempotency.Store].
func (s *Store) Abandon(ctx context.Context, r idempotency.AbandonRequest) error {
	for range maxAttempts {
		var done bool
		var prior priorRow
		err := s.queryRow(ctx, []any{&done, &prior.owner, &prior.state}, s.stmts.abandon,
			r.Key.String(), string(r.Owner), r.Reconciled)
		switch {
		case err != nil:
			return err
		case done || !prior.owner.Valid || prior.matches(r.Owner, idempotency.StateUnknown):
			return nil
		case !prior.matches(r.Owner, idempotency.StateInProgress):
			return idempotency.ErrLeaseLost
		}
		// The row changed during the statement, so try again.
	}
	return errConcurrentUpdate
}

// Resolve implements [idempotency.Resolver]: it completes or deletes an UNKNOWN record, as an operator decided.
func (s *Store) Resolve(ctx context.Context, r idempotency.Resolution) error {
	var n int
	err := s.queryRow(ctx, []any{&n}, s.stmts.resolve, resolveArgs(r)...)
	if err == nil && n == 0 {
		return idempotency.ErrNotUnknown
	}
	return err
}

// resolveArgs returns the arguments of resolve.sql.
func resolveArgs(r idempotency.Resolution) []any {
	response := r.Response
	if response == nil {
		response = []byte{}
	}
	return []any{r.Key.String(), r.Attempt, r.Happened, response, micros(r.Retention)}
}

// DeleteExpired deletes up to limit expired records and returns the number
// deleted. Other methods ignore expired records, so this only reclaims space.
// A Guard calls it while it receives requests; see [idempotency.New]. Multiple
// processes may call it concurrently.
//
// It keeps the record of an HTTP request without a key for a minute after its
// expiry, because a transactional Guard may share the table, and needs that
// record to recognize a delayed duplicate.
func (s *Store) DeleteExpired(ctx context.Context, limit int) (int, error) {
	result, err := s.exec(ctx, s.stmts.deleteExpired, limit, windowedKeyPart, micros(txguard.ExpiryGrace))
	if err != nil {
		return 0, err
	}
	n, err := result.RowsAffected()
	return int(n), err
}
