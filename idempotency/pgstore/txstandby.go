package pgstore

import (
	"cmp"
	"context"
	"strings"

	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/internal/guardaccess"
)

// If a commit's wait for a synchronous standby is interrupted, its record becomes visible, although
// a failover would lose it. Nothing shows afterward whether that happened. So a keyed record is
// marked if its commit will wait, and each replay of a marked record waits too.
const (
	// isSynchronous is true if the commit of the current transaction will wait for a standby.
	isSynchronous = "current_setting('synchronous_standby_names') <> '' AND current_setting('synchronous_commit') NOT IN ('off', 'local')"

	// synchronousMark is the taken_over of a marked record. A Store and older releases ignore that
	// column in a completed record.
	synchronousMark = "SYNCHRONOUS"

	// setMark is the assignment in txfinish.sql that marks a record.
	setMark = "taken_over = CASE WHEN $5::boolean AND " + isSynchronous + " THEN '" + synchronousMark + "' END,"

	// lockForReplay makes the commit wait for a standby, because a row lock is written to the log.
	// Duplicates share the lock, so they do not wait for each other. It locks nothing if a new write
	// would not wait either, as after an operator has given up the standby.
	lockForReplay = "SELECT 1 FROM {table} WHERE key = $1 AND " + isSynchronous + " FOR KEY SHARE"

	// retainMarked keeps a marked record for at least $2 more microseconds.
	retainMarked = `UPDATE {table} SET expires_at = greatest(expires_at, clock_timestamp() + $2::bigint * interval '1 microsecond')
WHERE key = $1 AND taken_over = '` + synchronousMark + "'"
)

// wantsMark reports whether the record needs the mark if its commit will wait for a standby.
//
// A windowed request must not fail for lack of a standby, because its retry could miss the window
// and run again. A rejection has no writes to lose, and has undone the operation's own choice of
// synchronous_commit.
func (t *operationTx) wantsMark() bool {
	windowed := strings.HasPrefix(t.claim.Key.Value, guardaccess.WindowedPrefix)
	return !windowed && !t.rejected
}

// A replayTx implements guardaccess.ReplayTx for a marked record.
type replayTx struct {
	operationTx
	store   *txStore
	request idempotency.ClaimRequest
}

// beginReplay locks a marked record in tx. If the replay need not wait, it ends tx and returns nil.
func (s *txStore) beginReplay(ctx context.Context, tx driverTx, r idempotency.ClaimRequest) (guardaccess.ReplayTx, error) {
	locked, err := tx.exec(ctx, s.stmts.lockForReplay, r.Key.String())
	if err != nil || locked == 0 {
		tx.rollback(ctx)
		return nil, addRemedy(err)
	}
	return &replayTx{operationTx: operationTx{driverTx: tx}, store: s, request: r}, nil
}

func (t *replayTx) Rollback(ctx context.Context) error { return t.rollback(ctx) }

// AwaitStandby makes a commit that follows the record in the log, which a standby receives in order.
func (t *replayTx) AwaitStandby(ctx context.Context) error {
	return confirmCommit(ctx, t, true)
}

func (t *replayTx) Retain(ctx context.Context) error {
	s := t.store
	return s.transact(ctx, "SET LOCAL synchronous_commit = local;\n"+s.ownTimeouts, func(tx driverTx) error {
		_, err := tx.exec(ctx, s.stmts.retainMarked, t.request.Key.String(), micros(t.request.Retention))
		return err
	})
}

// confirmCommit commits tx. If the commit needs a standby, it is unconfirmed once ctx is done. The
// driver may then have canceled the wait, which the server reports as a success with a warning.
func confirmCommit(ctx context.Context, tx driverTx, needsStandby bool) error {
	err := tx.commit(ctx)
	if needsStandby {
		return cmp.Or(err, ctx.Err())
	}
	return err
}
