package scene

import (
	"context"

	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/idempotency/pgstore"
)

// An AdvisoryLock describes the lock that a transactional guard holds during an operation.
type AdvisoryLock struct {
	Record string // key column of the operation's record
	Table  int64  // OID of the table of records
	Key    int64  // key of the lock
}

// observeLock fails if the transaction has several exclusive advisory locks. The view
// pg_locks splits a 64-bit key into classid and objid, and marks it with objsubid 1.
const observeLock = `SELECT key, tableoid::bigint, (
	SELECT classid::bigint << 32 | objid::bigint FROM pg_locks
	WHERE locktype = 'advisory' AND mode = 'ExclusiveLock' AND objsubid = 1 AND pid = pg_backend_pid()
) FROM idempotency_record WHERE fingerprint = $1`

// ObserveLock runs a fixed operation under a guard from [TxGuard], and returns the advisory
// lock that the server reports meanwhile. The error is that of Guard.Do. The operation
// commits, so it runs only once in each database.
func ObserveLock(ctx context.Context, guard *idempotency.Guard) (AdvisoryLock, error) {
	var lock AdvisoryLock
	request := idempotency.Request{Key: Key("locked"), Fingerprint: Print}
	_, _, err := guard.Do(ctx, request, func(ctx context.Context, _ *idempotency.Execution) (idempotency.Result, error) {
		row := pgstore.Tx(ctx).QueryRowContext(ctx, observeLock, Print)
		return idempotency.Result{}, row.Scan(&lock.Record, &lock.Table, &lock.Key)
	})
	return lock, err
}
