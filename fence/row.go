package fence

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
)

var (
	// ErrCondition indicates that a row was not updated because the caller's
	// condition, such as sufficient stock, was false. The fencing token was not
	// stale.
	ErrCondition = errors.New("fence: condition not met")

	// ErrNoRow indicates that the row to update does not exist.
	ErrNoRow = errors.New("fence: no such row")
)

// A Row identifies a PostgreSQL row that stores the fencing token of its last
// write in a dedicated column. It allows one write per lease, using a statement
// such as:
//
//	UPDATE product_stock SET available = available - 1, last_fence = $1
//	WHERE product_id = $2 AND available >= 1 AND last_fence < $1
//
// The comparison is strict, so a write that is sent twice is applied only once.
// Use a [Table] instead if a lease writes more than once, or writes values
// computed from an earlier read that the condition does not recheck.
//
// The Table, Where and Fence fields become part of the SQL text and must not
// contain untrusted input.
type Row struct {
	// Table is the name of the table that contains the row. It is
	// case-sensitive and may be schema-qualified, as described for [Table].
	Table string

	// Where is an SQL condition that matches only this row, such as
	// "product_id = $1".
	Where string

	// Args holds the values for the placeholders in Where, starting at $1.
	Args []any

	// Fence is the case-sensitive name of the column that stores the fencing
	// token. The column must be BIGINT NOT NULL and contain 0 until a lease
	// first writes to the row. If empty, "last_fence" is used.
	Fence string
}

// Update applies the SQL assignments in set to the row and stores fencing token
// t, provided that condition is true and t is higher than the row's token. For
// example, set might be "available = available - $2" and condition
// "available >= $2". An empty condition is always true. Placeholders for args
// are numbered from len(r.Args)+1, after those in r.Where. Neither set nor
// condition may contain untrusted input.
//
// If the write is rejected, the error wraps [ErrStale], [ErrCondition] or
// [ErrNoRow], and tx remains usable. A second write by the same lease also
// fails with ErrStale. When retrying a commit whose outcome is unknown,
// ErrStale therefore means that either this lease or a newer one has updated
// the row.
//
// After any other error, roll back tx. Such an error means that t or a name is
// invalid, that the statement updated more than one row, that ctx is done, or
// that the database returned an error. Database errors can be inspected with
// [errors.As].
//
// Update blocks until other transactions that have written to the row end, or
// until ctx is done.
//
// With pgx, use [UpdatePgx].
//
// # Isolation
//
//   - READ COMMITTED: an update that waited for another transaction is
//     evaluated against the row that transaction committed. A second statement
//     determines why a write was rejected. If another transaction inserts the
//     row between the two statements, the error is ErrCondition.
//   - REPEATABLE READ and SERIALIZABLE: if the row has changed since the
//     transaction's first statement, Update fails with SQLSTATE 40001. However,
//     if the row in the transaction's snapshot already fails the checks, Update
//     reports that rejection instead. With SERIALIZABLE, any statement or the
//     commit may fail with 40001. After that error, roll back and retry with
//     the same token.
func (r Row) Update(ctx context.Context, tx *sql.Tx, t Token, set, condition string, args ...any) error {
	return r.update(ctx, sqlSession{tx}, t, set, condition, args)
}

func (r Row) update(ctx context.Context, s session, t Token, set, condition string, args []any) error {
	if err := t.check(); err != nil {
		return err
	}
	table, column, err := r.names()
	if err != nil {
		return err
	}
	all := slices.Concat(r.Args, args, []any{int64(t)})
	if slices.ContainsFunc(all, rewritesQuery) {
		return fmt.Errorf("fence: update %s: named arguments are not supported: use $1, $2 and so on", table)
	}
	rows, err := s.exec(ctx, update(table, column, r.Where, set, condition, len(all)), all...)
	switch {
	case err != nil:
		return fmt.Errorf("fence: update %s: %w", table, err)
	case rows == 0:
		return r.refusal(ctx, s, t)
	case rows > 1:
		return fmt.Errorf("fence: update %s: Row.Where matched %d rows, want 1: %s", table, rows, r.Where)
	}
	return nil
}

// Refusal returns the reason that the caller's own conditional UPDATE with
// fencing token t did not change the row. Call it after that statement, in the
// same transaction. The error is never nil. It wraps [ErrStale],
// [ErrCondition], [ErrNoRow] or a database error, unless r.Table or r.Fence is
// an invalid name. With pgx, use [RefusalPgx].
func (r Row) Refusal(ctx context.Context, tx *sql.Tx, t Token) error {
	return r.refusal(ctx, sqlSession{tx}, t)
}

func (r Row) refusal(ctx context.Context, s session, t Token) error {
	table, column, err := r.names()
	if err != nil {
		return err
	}
	// This query must be separate from the UPDATE. A single statement would
	// read the snapshot taken before it waited for the row lock, see the old
	// token, and report ErrCondition instead of ErrStale.
	last, err := s.queryInt(ctx, "SELECT "+column+" FROM "+table+" WHERE "+r.Where, r.Args...)
	switch {
	case errors.Is(err, sql.ErrNoRows):
		return fmt.Errorf("%w: update %s with token %s", ErrNoRow, table, t)
	case err != nil:
		return fmt.Errorf("fence: read fencing token from %s: %w", table, err)
	case written(t, Token(last)):
		return fmt.Errorf("%w: update %s with token %s, row already has %d", ErrStale, table, t, last)
	}
	return fmt.Errorf("%w: update %s with token %s", ErrCondition, table, t)
}

// written reports whether a row that stores token last has already been updated
// by the lease with token t or by a newer lease.
func written(t, last Token) bool { return t <= last }

// update builds the UPDATE statement. The token parameter is the number of the
// last placeholder, which holds the fencing token.
func update(table, column, where, set, condition string, token int) string {
	if condition != "" {
		condition = " AND (" + condition + ")"
	}
	return fmt.Sprintf("UPDATE %s SET %s, %s = $%d WHERE (%s)%s AND %s < $%d",
		table, set, column, token, where, condition, column, token)
}

// names returns the quoted names of the table and its fencing token column.
func (r Row) names() (table, column string, err error) {
	fence := r.Fence
	if fence == "" {
		fence = "last_fence"
	}
	if table, err = quotedTable(r.Table); err != nil {
		return "", "", err
	}
	if column, err = quoted(fence); err != nil {
		return "", "", err
	}
	return table, column, nil
}
