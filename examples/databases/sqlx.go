package databases

import (
	"context"
	"database/sql"

	"github.com/jmoiron/sqlx"

	"github.com/quorumlock/quorumlock/idempotency/pgstore"
)

// A querier omits the methods that write placeholders, which fail in the guard's transaction.
type querier interface {
	sqlx.ExecerContext
	sqlx.QueryerContext
	GetContext(ctx context.Context, dest any, query string, args ...any) error
	SelectContext(ctx context.Context, dest any, query string, args ...any) error
}

// sqlxFor returns the guard's transaction, or db if ctx has none.
func sqlxFor(ctx context.Context, db *sqlx.DB) querier {
	if tx := pgstore.Tx(ctx); tx != nil {
		return &sqlx.Tx{Tx: tx, Mapper: db.Mapper}
	}
	return db
}

// namedExec replaces db.NamedExecContext.
func namedExec(ctx context.Context, db *sqlx.DB, query string, arg any) (sql.Result, error) {
	query, args, err := db.BindNamed(query, arg)
	if err != nil {
		return nil, err
	}
	return sqlxFor(ctx, db).ExecContext(ctx, query, args...)
}
