package fence

import (
	"context"
	"database/sql"
)

// A session executes the statements of a Table or Row with the caller's driver.
type session interface {
	// exec returns the number of rows that statement changed.
	exec(ctx context.Context, statement string, args ...any) (int64, error)

	// queryInt returns the value in the first row, or sql.ErrNoRows.
	queryInt(ctx context.Context, query string, args ...any) (int64, error)
}

type sqlSession struct{ tx *sql.Tx }

func (s sqlSession) exec(ctx context.Context, statement string, args ...any) (int64, error) {
	result, err := s.tx.ExecContext(ctx, statement, args...)
	if err != nil {
		return 0, err
	}
	return result.RowsAffected()
}

func (s sqlSession) queryInt(ctx context.Context, query string, args ...any) (n int64, err error) {
	err = s.tx.QueryRowContext(ctx, query, args...).Scan(&n)
	return n, err
}
