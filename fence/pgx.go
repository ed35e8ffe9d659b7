package fence

import (
	"cmp"
	"context"
	"database/sql"
	"reflect"
)

// ClaimPgx is like [Table.Claim] but takes a pgx.Tx. Passing a pool or a connection
// does not compile, because a claim protects only its own transaction.
//
// Unlike database/sql, pgx does not roll back a transaction when its context is
// done. Use pgx.BeginFunc or defer tx.Rollback, or the resource stays locked.
func ClaimPgx[T pgxTag, R pgxRows](ctx context.Context, tx pgxTx[T, R], table Table, resource string, t Token) error {
	return table.claim(ctx, pgxSession[T, R]{tx}, resource, t)
}

// UpdatePgx is like [Row.Update] but takes a pgx.Tx, or a pgx connection or pool:
//
//	err := fence.UpdatePgx(ctx, tx, row, lease.Fence(), "available = available - $2", "available >= $2", n)
//
// Outside a transaction, the update commits at once. It cannot be rolled back if
// r.Where matches several rows, and it may have been applied if ctx is done or the
// connection fails. Arguments must be positional: pgx.NamedArgs is rejected.
func UpdatePgx[T pgxTag, R pgxRows](ctx context.Context, db pgxQuerier[T, R], r Row, t Token, set, condition string, args ...any) error {
	return r.update(ctx, pgxSession[T, R]{db}, t, set, condition, args)
}

// RefusalPgx is like [Row.Refusal] but takes a pgx.Tx, or a pgx connection or pool.
func RefusalPgx[T pgxTag, R pgxRows](ctx context.Context, db pgxQuerier[T, R], r Row, t Token) error {
	return r.refusal(ctx, pgxSession[T, R]{db}, t)
}

// pgxTag matches pgconn.CommandTag.
type pgxTag interface{ RowsAffected() int64 }

// pgxRows matches pgx.Rows.
type pgxRows interface {
	Next() bool
	Scan(dest ...any) error
	Close()
	Err() error
}

// pgxQuerier matches the transactions, connections and pools of pgx.
type pgxQuerier[T pgxTag, R pgxRows] interface {
	Exec(ctx context.Context, statement string, args ...any) (T, error)
	Query(ctx context.Context, query string, args ...any) (R, error)
}

// pgxTx matches pgx.Tx.
type pgxTx[T pgxTag, R pgxRows] interface {
	pgxQuerier[T, R]
	Commit(ctx context.Context) error // never called; excludes pools and connections
}

type pgxSession[T pgxTag, R pgxRows] struct{ db pgxQuerier[T, R] }

func (s pgxSession[T, R]) exec(ctx context.Context, statement string, args ...any) (int64, error) {
	tag, err := s.db.Exec(ctx, statement, args...)
	if err != nil {
		return 0, err
	}
	return tag.RowsAffected(), nil
}

func (s pgxSession[T, R]) queryInt(ctx context.Context, query string, args ...any) (n int64, err error) {
	// Avoid QueryRow: in older versions, pgx.ErrNoRows does not wrap sql.ErrNoRows.
	rows, err := s.db.Query(ctx, query, args...)
	if err != nil {
		return 0, err
	}
	err = sql.ErrNoRows
	if rows.Next() {
		err = rows.Scan(&n)
	}
	rows.Close() // pgx reports some errors only after Close
	return n, cmp.Or(rows.Err(), err)
}

// rewritesQuery reports whether arg is a pgx.QueryRewriter, such as pgx.NamedArgs.
// It would replace all arguments, and could bind another value as the fencing token.
func rewritesQuery(arg any) bool {
	return arg != nil && reflect.ValueOf(arg).MethodByName("RewriteQuery").IsValid()
}
