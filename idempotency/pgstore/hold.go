package pgstore

import (
	"context"
	"fmt"

	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/internal/txscope"
)

// Hold locks keys until the operation that ctx belongs to has returned and its transaction has
// ended. Use it instead of Locker.Do, which would release the lock before the Guard commits. It
// takes a *redlock.Locker and returns redlock.Leases:
//
//	leases, err := pgstore.Hold(ctx, locker.WithMaxWait(time.Second), "stock:42")
//
// Inside an operation, the Guard refuses other locks in two ways, whatever their Locker's settings:
//
//   - Acquiring with the operation's context fails with redlock.ErrInvalid, and forces a rollback.
//     Exempt are a context that may outlive the operation, and code that runs after it. For a lock
//     that protects no data of the transaction, pass context.WithoutCancel(ctx), and limit the wait
//     with WithMaxWait.
//   - Calling [Tx] or [TxPgx] with the context that Locker.Do gave its function forces a rollback.
//
// Call Hold before reading the data that the lock protects, and while no Rows are open. The leases
// are renewed and released automatically, also after a panic; do not release them. Locks are not
// re-entrant, so the operation must not lock these keys again.
//
// The context limits only the wait, during which the operation occupies its connection. If the
// keys cannot be acquired, Hold returns the Locker's error, and the transaction remains usable. An
// HTTP handler's rejection, such as status 409, is then not stored, so a retry runs.
//
// Never call Guard.Do inside Locker.Do on a key that the same Guard's operations pass to Hold. The
// lock's holder would wait for their connections, while they wait for its lock.
//
// If a lease ends before the commit begins, the Guard cancels the operation and rolls back.
// [idempotency.Guard.Do] then returns an error that wraps the reason, such as redlock.ErrLost, and
// an HTTP client gets status 503. A later loss does not fail the operation. If the commit is not
// confirmed, the locks stay for five more seconds in the background, because the server may still
// be committing. A commit can therefore still outlast its lock. Only fencing closes these gaps
// completely. Set redlock.Config.Fenced, and call
// [github.com/quorumlock/quorumlock/fence.Table.Claim] before the first read. If it returns an
// error, the operation must fail:
//
//	err = fence.Table("fence").Claim(ctx, pgstore.Tx(ctx), "stock:42", leases["stock:42"].Fence())
//
// Hold takes no lock, and returns an error wrapping [idempotency.ErrInvalid], after these mistakes:
//
//   - ctx does not belong to a running operation of a transactional Guard.
//   - The transaction already holds locks. Pass all keys in one call, so that callers cannot
//     deadlock.
//   - The isolation level is REPEATABLE READ or SERIALIZABLE, even if only by the database's
//     default. The snapshot is then older than the lock, and can miss the last holder's writes.
//
// The last two also force a rollback, whatever the operation returns.
func Hold[L any](ctx context.Context, locker multiLocker[L], keys ...string) (L, error) {
	var leases, none L
	if isNil(locker) {
		return none, fmt.Errorf("%w: pgstore.Hold: locker is nil", idempotency.ErrInvalid)
	}
	scope := txscope.From(ctx)
	if scope == nil {
		return none, fmt.Errorf("%w: %w", idempotency.ErrInvalid, txscope.ErrNoTransaction)
	}
	err := scope.Hold(ctx, func(ctx context.Context, fn func(context.Context)) error {
		return locker.DoAll(ctx, keys, func(ctx context.Context, acquired L) error {
			leases = acquired
			fn(ctx)
			return nil
		})
	})
	if err != nil {
		return none, err
	}
	return leases, nil
}

// A multiLocker locks several keys while fn runs. It matches *redlock.Locker, which this package need not import.
type multiLocker[L any] interface {
	DoAll(ctx context.Context, keys []string, fn func(context.Context, L) error) error
}
