package pgstore

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"

	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/internal/txscope"
)

// An operationTx is the transaction in which an operation executes. It implements [txguard.Tx].
type operationTx struct {
	driverTx
	claim *idempotency.ClaimRequest // the request that claimed or replays the record; nil if there is no record
	store *txStore                  // the store of the record; nil if there is none
}

// KeepsSnapshot reports whether the isolation level is REPEATABLE READ or SERIALIZABLE. It asks the
// server, because the level may be a default of the database or the role.
func (t *operationTx) KeepsSnapshot(ctx context.Context) (bool, error) {
	var keeps bool
	err := t.queryRow(ctx, []any{&keeps}, keepsSnapshot)
	return keeps, err
}

// Commit stores response in the record, if t has a record. It then commits, or rolls back if check fails.
func (t *operationTx) Commit(ctx context.Context, response []byte, check func() error) error {
	marked, err := t.complete(ctx, response)
	if err != nil {
		return t.fail(ctx, err)
	}
	return t.commitChecked(ctx, marked, check)
}

// commitChecked commits, or rolls back if check fails. marked says that replays wait for a standby.
func (t *operationTx) commitChecked(ctx context.Context, marked bool, check func() error) error {
	if err := check(); err != nil {
		t.rollback(ctx)
		return fmt.Errorf("%w: %w", txscope.ErrRolledBack, err)
	}
	err := confirmCommit(ctx, t, marked)
	if isCommitRefused(err) {
		return fmt.Errorf("%w: %w", txscope.ErrCommitRefused, err)
	}
	return err
}

// Reject undoes the operation's writes, and commits only the record with response, unless check fails.
// The record gets no standby mark: a failover has no writes to lose.
func (t *operationTx) Reject(ctx context.Context, response []byte, check func() error) error {
	if _, err := t.exec(ctx, undoAndSeal); err != nil {
		return t.fail(ctx, err)
	}
	_, err := t.exec(ctx, passRejection, t.claim.Key.String(), response, micros(t.claim.Retention))
	if err == nil {
		_, err = t.exec(ctx, t.store.stmts.reject)
	}
	if err != nil { // as after a write by a goroutine that has outlived the operation
		t.rollback(ctx)
		return fmt.Errorf("%w: %w", txscope.ErrRolledBack, addRemedy(err))
	}
	return t.commitChecked(ctx, false, check)
}

// Rollback undoes the writes and the claim. It returns ErrEnded if the operation itself ended t.
func (t *operationTx) Rollback(ctx context.Context) error {
	_, undoErr := t.exec(ctx, undoToSavepoint) // only to learn whether the transaction is still open
	err := t.rollback(ctx)
	if isEnded(undoErr) {
		return txscope.ErrEnded
	}
	return err
}

// complete stores the response, and reports whether it marked the record so that replays wait for a
// standby. It also verifies that the transaction is still the one that the guard began, because
// COMMIT succeeds even after the operation has executed ROLLBACK.
func (t *operationTx) complete(ctx context.Context, response []byte) (marked bool, err error) {
	r := t.claim
	if r == nil {
		_, err := t.exec(ctx, releaseSavepoint)
		return false, err
	}
	err = t.queryRow(ctx, []any{&marked}, t.store.stmts.finish, r.Key.String(), string(r.Owner), response, micros(r.Retention), t.wantsMark())
	if errors.Is(err, sql.ErrNoRows) {
		return false, txscope.ErrEnded
	}
	return marked, err
}

// fail rolls back after err has prevented the commit, and returns the error to report.
func (t *operationTx) fail(ctx context.Context, err error) error {
	rollbackErr := t.Rollback(ctx)
	switch {
	case isEnded(err), isEnded(rollbackErr):
		return txscope.ErrEnded
	case sqlState(err) == "25P02":
		err = txscope.ErrStatementFailed
	case sqlState(err) == "42501": // the claim had the privileges, so do not suggest a GRANT
		return fmt.Errorf("%w: %w: if the operation switches roles, it must switch back, as with SET LOCAL ROLE NONE", txscope.ErrRolledBack, err)
	case sqlState(err) == "" && ctx.Err() == nil:
		err = fmt.Errorf("%w: the connection was lost, or the operation did not close its Rows", err)
	}
	return fmt.Errorf("%w: %w", txscope.ErrRolledBack, addRemedy(err))
}

// isEnded reports whether err shows that the operation itself committed or rolled back.
func isEnded(err error) bool {
	switch sqlState(err) {
	case "25P01", "3B001": // no transaction, or no such savepoint
		return true
	}
	return errors.Is(err, txscope.ErrEnded)
}

// isCommitRefused reports whether an error from COMMIT proves a rollback: a serialization failure,
// a deadlock, a violated constraint or an exception of a deferred trigger. Other errors, such as a
// shutdown, can follow a successful commit.
func isCommitRefused(err error) bool {
	state := sqlState(err)
	return state == "40001" || state == "40P01" || strings.HasPrefix(state, "23") || strings.HasPrefix(state, "P0")
}
