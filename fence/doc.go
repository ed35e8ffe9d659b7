// Package fence uses fencing tokens to protect a resource from stale writes.
//
// A lock with a TTL cannot stop a process that was paused from writing after
// its lease has expired and another process has acquired the lock. Only the
// resource can reject that write. Each lease carries a fencing token that is
// higher than that of every earlier lease, each write includes the token, and
// the resource stores the highest token it has seen. Once the resource has seen
// token 42, it rejects token 41 with [ErrStale], regardless of which process
// believes it holds the lock. The check must be atomic with the write: logging
// the token or checking it separately gives no protection.
//
// A fencing token has type [Token]. Choose the guard that suits the resource:
//
//   - [Gate] protects a resource in this process.
//   - [Row] protects a database row that each lease changes with one
//     conditional write.
//   - [Table] protects any database transaction by claiming the resource before
//     the first read. If in doubt, use Table.
//   - [Redis] protects data in Redis that is modified by a Lua script.
//
// All writers of a resource must use the same guard.
//
// # Claim before the first read
//
// Checking the token only on writes does not protect a read-modify-write. In
// this example, an expired lease has token 41, the current lease has token 42,
// and each holder sells one item:
//
//	42 reads 10
//	41 reads 10, writes 9     accepted: the resource has not seen 42 yet
//	42 writes 9               accepted: two items sold, but only one deducted
//
// Both writes pass the check, yet an update is lost. To prevent this, a holder
// must record its token before it reads, by calling [Table.Claim] or
// [Redis.Claim] or by reading inside [Gate.Do]. The write with token 41 is then
// rejected. [Row] needs no claim because it reads and updates the row in one
// statement. For the same reason, do not use Row to write values computed from
// an earlier read.
//
// # pgx
//
// The methods of Table and Row take a transaction of package database/sql. For a
// pgx.Tx, call [ClaimPgx], [UpdatePgx] or [RefusalPgx] instead:
//
//	err := pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) error {
//		if err := fence.ClaimPgx(ctx, tx, "fence", "stock:42", lease.Fence()); err != nil {
//			return err
//		}
//		return sell(ctx, tx)
//	})
//
// The compiler infers their type parameters, which exist only so that this package
// need not import pgx. They work in all of pgx's query execution modes.
//
// # Assumptions
//
// The resource must store tokens durably. A replica that is promoted without
// the latest commits loses the tokens in them, and accepts tokens that were
// previously rejected.
//
// Each lease must have a unique token, because a token equal to the highest one
// is treated as another write by the same lease. Tokens need not come from
// package redlock. A sequence in the database that stores the resource also
// works, as does the revision number of a lock in a consensus service.
package fence
