package pgstore

import (
	"cmp"
	"context"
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

	// lockForReplay makes the commit wait for a standby, because a row lock is written to the log.
	// Duplicates share the lock, so they do not wait for each other. It locks nothing if a new write
	// would not wait either, as after an operator has given up the standby.
	lockForReplay = "SELECT 1 FROM {table} WHERE key = $1 AND " + isSynchronous + " FOR KEY SHARE"
)

// A replayTx implements guardaccess.ReplayTx for a marked record.
type replayTx struct {
	operationTx
	lock string // lockForReplay, with its table
	key  string
}

// AwaitStandby makes a commit that follows the record in the log, which a standby receives in order.
func (t *replayTx) AwaitStandby(ctx context.Context) error {
	locked, err := t.exec(ctx, t.lock, t.key)
	if err != nil {
		t.rollback(ctx)
		return addRemedy(err)
	}
	return confirmCommit(ctx, t, locked > 0)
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
