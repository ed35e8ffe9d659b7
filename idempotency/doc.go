// Package idempotency executes an operation once per key and returns the stored
// result to retries.
//
// A client chooses a key for each operation and sends it with every retry. A
// [Guard] claims the key, executes the operation, and stores the result before
// returning it.
//
// If all of the operation's effects go to one PostgreSQL database, create the
// Guard with [github.com/quorumlock/quorumlock/idempotency/pgstore.NewTxGuard].
// Such a transactional Guard commits the record together with the effects, and
// the rest of this overview does not apply to it.
//
// # Leases and reconciliation
//
// A Guard from [New] keeps a record of each key in a [Store]. The record moves
// through these states:
//
//	(none) ──claim──▶ IN_PROGRESS ──complete──▶ SUCCESS ──retention──▶ (none)
//	   ▲                 │   ▲
//	   ├────no effect────┤   │ claim after the lease or retry delay:
//	   │                 ▼   │ take over and reconcile first
//	   └──resolved─── UNKNOWN ───resolved───▶ SUCCESS
//
// The call that claimed a record is its owner. IN_PROGRESS is ambiguous: the
// owner may be running, may have crashed, or may have succeeded without storing
// its result. The owner therefore holds a lease, measured on the store's clock,
// and renews it while running. If the lease expires, one retry takes over the
// record and calls the [Reconciler], which checks the application's source of
// truth:
//
//   - If the operation took effect, its result is stored and replayed.
//   - If it did not, the operation is executed.
//   - If the outcome cannot be determined, the record becomes UNKNOWN. An
//     operator can list such records and resolve them with [Guard.Resolve].
//
// A failed execution may already have taken effect, so an error frees the key
// only if it is marked with [NoEffect].
//
// # Limitations
//
// A store can lose records, for example through Redis eviction or failover to a
// lagging replica. The next retry then executes the operation again. If
// duplicates are unacceptable, also enforce a database constraint, such as a
// unique index on the user and idempotency key. The record and the operation's
// own writes are not committed atomically unless they share a PostgreSQL
// transaction; see
// [github.com/quorumlock/quorumlock/idempotency/pgstore.Store.CompleteTx].
//
// A lease does not prevent stale writes. An execution's context is canceled
// when its lease is lost, but that may be too late, and a paused process cannot
// observe the cancellation.
package idempotency
