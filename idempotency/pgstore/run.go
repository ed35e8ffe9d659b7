package pgstore

import (
	"context"
	"database/sql"
)

// querier holds the methods common to [sql.DB] and [sql.Conn].
type querier interface {
	ExecContext(ctx context.Context, statement string, args ...any) (sql.Result, error)
	QueryContext(ctx context.Context, statement string, args ...any) (*sql.Rows, error)
	QueryRowContext(ctx context.Context, statement string, args ...any) *sql.Row
}

// run calls f, which executes one statement and reads its result. If the driver needs it, the
// statement gets a transaction, which run ends.
func (s *Store) run(ctx context.Context, f func(querier) error) error {
	if s.needsTransaction(ctx) {
		return s.transact(ctx, f)
	}
	return addRemedy(f(s.db))
}

// exec executes statement.
func (s *Store) exec(ctx context.Context, statement string, args ...any) (result sql.Result, err error) {
	err = s.run(ctx, func(db querier) (err error) {
		result, err = db.ExecContext(ctx, statement, args...)
		return err
	})
	return result, err
}

// queryRow executes statement and scans its first row into dest, or returns [sql.ErrNoRows].
func (s *Store) queryRow(ctx context.Context, dest []any, statement string, args ...any) error {
	return s.run(ctx, func(db querier) error {
		return db.QueryRowContext(ctx, statement, args...).Scan(dest...)
	})
}
