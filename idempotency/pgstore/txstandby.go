package pgstore

import (
	"cmp"
	"context"
	"strings"

	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/idempotency/pgstore/internal/txguard"
	"github.com/quorumlock/quorumlock/internal/guardcall"
)

// If a commit's wait for a synchronous standby is interrupted, its record becomes visible, although
// a failover would lose it. Nothing shows afterward whether that happened. So a record gets the
// standby mark if its commit will wait (see wantsMark), and each replay of a marked record waits too.
const (
	// isSynchronous is true if the commit of the current transaction will wait for a standby.
	isSynchronous = "current_setting('synchronous_standby_names') <> '' AND current_setting('synchronous_commit') NOT IN ('off', 'local')"

	// synchronousMark is the standby mark, stored in the column taken_over. A Store and older
	// versions ignore that column in a completed record.
	synchronousMark = "SYNCHRONOUS"

	// setMark is the assignment in txfinish.sql that marks a record.
	setMark = "taken_over = CASE WHEN $5::boolean AND " + isSynchronous + " THEN '" + synchronousMark + "' END,"

	// lockForReplay makes the commit wait for a standby, because a row lock is written to the log.
	// Duplicates share the lock, so they do not wait for each other. It locks nothing if a new write
	// would not wait either, as after an operator has given up the standby.
	lockForReplay = "SELECT 1 FROM {table} WHERE key = $1 AND " + isSynchronous + " FOR KEY SHARE"

	// retain keeps a record for at least $2 more microseconds, if its owner is $3 or it is marked. A
	// replay never owns its record, and a windowed record is never marked.
	retain = `UPDATE {table} SET expires_at = greatest(expires_at, clock_timestamp() + $2::bigint * interval '1 microsecond')
WHERE key = $1 AND (owner = $3 OR taken_over = '` + synchronousMark + "')"
)

// wantsMark reports whether the record may get synchronousMark, which makes each replay wait for a
// standby. setMark adds the mark only if this commit waits for one too.
//
// A windowed record is never marked: if a replay's wait failed, the retry could miss the window and
// execute again.
func (t *operationTx) wantsMark() bool {
	return !strings.HasPrefix(t.claim.Key.Value, guardcall.WindowPrefix)
}

// A replayTx is the transaction of a replay that must wait for a standby; see txguard.ReplayTx.
type replayTx struct{ operationTx }

// beginReplay prepares the replay of a record that a synchronous standby may lack. It locks the row,
// so that committing tx waits for the standby. If no wait is needed, it rolls back and returns nil.
func (s *txStore) beginReplay(ctx context.Context, tx driverTx, r idempotency.ClaimRequest) (txguard.ReplayTx, error) {
	locked, err := tx.exec(ctx, s.stmts.lockForReplay, r.Key.String())
	if err != nil || locked == 0 {
		tx.rollback(ctx)
		return nil, addRemedy(err)
	}
	return &replayTx{operationTx{driverTx: tx, claim: &r, store: s}}, nil
}

func (t *replayTx) Rollback(ctx context.Context) error { return t.rollback(ctx) }

// AwaitStandby waits until a synchronous standby has the record to be replayed. It commits t, whose row lock
// is logged, so the commit waits for the standby. That receives the log in order, so it has the record too.
func (t *replayTx) AwaitStandby(ctx context.Context) error {
	return confirmCommit(ctx, t, true)
}

// Retain restarts the record's retention, in a separate transaction that waits for no standby.
func (t *operationTx) Retain(ctx context.Context) error {
	s := t.store
	return s.transact(ctx, "SET LOCAL synchronous_commit = local;\n"+s.ownTimeouts, func(tx driverTx) error {
		_, err := tx.exec(ctx, s.stmts.retain, t.claim.Key.String(), micros(t.claim.Retention), string(t.claim.Owner))
		return err
	})
}

// confirmCommit commits tx. If needsStandby is set, it also fails if ctx is done by then: the driver may
// have canceled the wait for the standby, which the server reports as a success with a warning.
func confirmCommit(ctx context.Context, tx driverTx, needsStandby bool) error {
	err := tx.commit(ctx)
	if needsStandby {
		return cmp.Or(err, ctx.Err())
	}
	return err
}
