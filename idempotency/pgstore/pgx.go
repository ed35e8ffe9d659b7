package pgstore

import (
	"context"
	"database/sql"
	"database/sql/driver"

	"github.com/quorumlock/quorumlock/idempotency"
)

// CompletePgx is like [Store.CompleteTx] but takes a pgx.Tx:
//
//	err := pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) error {
//		if err := insertOrder(ctx, tx); err != nil {
//			return err
//		}
//		return pgstore.CompletePgx(ctx, tx, store, ex, result)
//	})
//
// The compiler infers T, which exists only so that this package need not import pgx.
// Passing a pool or a connection does not compile, because the record would not
// commit together with the operation's writes.
//
// Unlike database/sql, pgx does not roll back a transaction when its context is
// done. Use pgx.BeginFunc or defer tx.Rollback, or the record stays locked.
func CompletePgx[T pgxTag](ctx context.Context, tx pgxTx[T], s *Store, ex *idempotency.Execution, result idempotency.Result) error {
	exec := func(ctx context.Context, statement string, args ...any) (sql.Result, error) {
		tag, err := tx.Exec(ctx, statement, args...)
		if err != nil {
			return nil, err
		}
		return driver.RowsAffected(tag.RowsAffected()), nil
	}
	return s.completeWith(ctx, exec, ex, result)
}

// pgxTag matches pgconn.CommandTag, the result of a statement, so that this package need not import pgx.
type pgxTag interface{ RowsAffected() int64 }

// pgxTx matches pgx.Tx, with the methods that CompletePgx needs, so that this package need not import pgx.
type pgxTx[T pgxTag] interface {
	Exec(ctx context.Context, statement string, args ...any) (T, error)
	Commit(ctx context.Context) error // never called; excludes pools and connections
}
