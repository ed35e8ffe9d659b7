// Package idempotency executes an operation once per key and returns the stored
// result to retries.
//
// A client chooses a key for each operation and sends it with every retry.
// [Guard.Do] claims the key, executes the operation, and stores the result before
// returning it. For HTTP handlers, use package
// [github.com/quorumlock/quorumlock/httpguard], which calls Do.
//
// A record is a key's stored state, and a claim tries to make the caller its owner. An execution
// is one call of the operation's function. A duplicate is a request whose key is taken, and a
// replay returns the stored result to it. A takeover claims the record of an interrupted execution.
// A tombstone is a completed record without its full response. A windowed record belongs to an
// HTTP request without a key: it is identified by content, and expires after a short window.
//
// An owner identifies itself to the store with a [Token]. If its execution changed nothing and marks
// its error with [NoEffect], the owner abandons the record, which frees the key for a retry. An
// UNKNOWN record's operation may have taken effect; a [Reconciler] or an operator resolves it.
//
// # The transactional guard
//
// If the operation's effects go to one PostgreSQL database, create the Guard with
// [github.com/quorumlock/quorumlock/idempotency/pgstore.NewTxGuard], once for each
// connection pool. It commits the key's record together with the operation's
// writes. This applies a message from a queue once:
//
//	message := idempotency.Request{
//		Key:         idempotency.Key{Operation: "restock", Principal: "warehouse", Value: "message-001"},
//		Fingerprint: "v1", // a constant, because the content of a message never changes
//	}
//	_, _, err = guard.Do(ctx, message, func(ctx context.Context, _ *idempotency.Execution) (idempotency.Result, error) {
//		_, err := pgstore.Tx(ctx).ExecContext(ctx, "UPDATE stock SET available = available + 10 WHERE product = 42")
//		return idempotency.Result{}, err
//	})
//
// Do returns nil only after the writes have committed, in this call or an earlier
// one. After an error or a crash, it is safe to repeat the request. A duplicate of
// a call that is still running gets [ErrInProgress].
//
// The commit follows the function, so take locks with pgstore.Hold, and publish
// events through pgstore.AfterCommit or an outbox. Calls to other systems are not
// rolled back, and a retry repeats them.
//
// # Effects elsewhere
//
// For other operations, [New] returns a Guard that keeps its records in a [Store]
// from package redisstore, pgstore or memstore. Such a Guard cannot know whether
// an interrupted operation took effect, so it needs a [Reconciler]. Its store can
// also lose records. See New for the details.
package idempotency
