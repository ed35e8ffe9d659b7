package pgstore

import (
	"context"
	"database/sql"
	"errors"

	"github.com/quorumlock/quorumlock/idempotency"
)

// errConcurrentUpdate is not a definite result; the call may be retried.
var errConcurrentUpdate = errors.New("the record changed every time it was looked at")

// priorRow is the owner and state that a statement saw when it began. It explains
// why the statement changed nothing.
type priorRow struct{ owner, state sql.NullString }

func (p priorRow) matches(owner idempotency.Token, state idempotency.State) bool {
	return p.owner.String == string(owner) && p.state.String == state.String()
}

// Complete implements [idempotency.Store].
func (s *Store) Complete(ctx context.Context, r idempotency.CompleteRequest) (idempotency.Completion, error) {
	began := sql.NullTime{Time: r.StartedAt, Valid: !r.StartedAt.IsZero()}
	response := r.Response
	if response == nil {
		response = []byte{} // null is for records that have none
	}
	for range maxAttempts {
		var done bool
		var prior priorRow
		err := s.db.QueryRowContext(ctx, s.stmts.complete, r.Key.String(), string(r.Owner), response,
			micros(r.Retention), string(r.Fingerprint), r.Attempt, began,
		).Scan(&done, &prior.owner, &prior.state)
		switch {
		case err != nil:
			return 0, addRemedy(err)
		case done && !prior.owner.Valid:
			return idempotency.Restored, nil
		case done:
			return idempotency.Stored, nil
		case prior.matches(r.Owner, idempotency.StateSuccess):
			return idempotency.AlreadyStored, nil
		case prior.owner.Valid && prior.owner.String != string(r.Owner):
			return 0, idempotency.ErrLeaseLost
		}
		// What was there when the statement began has changed since.
	}
	return 0, errConcurrentUpdate
}

// CompleteTx completes the record of a run with the result, in a transaction of
// the run's own that also has its effect: either both are committed or neither is.
// It is the last statement before the commit, since claims and renewals of this
// key wait for the transaction from then on.
//
// If the error is not nil, the transaction must be rolled back. If that wraps
// [idempotency.ErrLeaseLost], another has taken over, or the record is already
// complete: so it is after a commit that went through although its answer was
// lost. Then the run returns the error, and a retry finds out. After the commit
// the run returns the same result.
//
// With REPEATABLE READ and SERIALIZABLE the statement and the commit may fail with
// SQLSTATE 40001. The transaction is rolled back, and may be begun again.
func (s *Store) CompleteTx(ctx context.Context, tx *sql.Tx, ex *idempotency.Execution, result idempotency.Result) error {
	r := ex.Completion(result)
	return checkUpdated(tx.ExecContext(ctx, s.stmts.completeTx, r.Key.String(), micros(r.Retention), r.Response, string(r.Owner)))
}

// Abandon implements [idempotency.Store].
func (s *Store) Abandon(ctx context.Context, r idempotency.AbandonRequest) error {
	for range maxAttempts {
		var done bool
		var prior priorRow
		err := s.db.QueryRowContext(ctx, s.stmts.abandon, r.Key.String(), string(r.Owner), r.Reconciled).
			Scan(&done, &prior.owner, &prior.state)
		switch {
		case err != nil:
			return addRemedy(err)
		case done || !prior.owner.Valid || prior.matches(r.Owner, idempotency.StateUnknown):
			return nil
		case !prior.matches(r.Owner, idempotency.StateInProgress):
			return idempotency.ErrLeaseLost
		}
		// What was there when the statement began has changed since.
	}
	return errConcurrentUpdate
}

// Resolve implements [idempotency.Resolver].
func (s *Store) Resolve(ctx context.Context, r idempotency.Resolution) error {
	response := r.Response
	if response == nil {
		response = []byte{}
	}
	var n int
	err := s.db.QueryRowContext(ctx, s.stmts.resolve,
		r.Key.String(), r.Attempt, r.Happened, response, micros(r.Retention)).Scan(&n)
	if err == nil && n == 0 {
		return idempotency.ErrNotUnknown
	}
	return addRemedy(err)
}

// DeleteExpired deletes records that have expired, up to limit of them, and
// returns how many. Expired records are as good as none, and only take room: it is
// for a ticker of the caller's, with a limit such as 1000, again at once while as
// many are deleted. Any number of processes may do it at once.
func (s *Store) DeleteExpired(ctx context.Context, limit int) (int, error) {
	result, err := s.db.ExecContext(ctx, s.stmts.expired, limit)
	if err != nil {
		return 0, addRemedy(err)
	}
	n, err := result.RowsAffected()
	return int(n), err
}
