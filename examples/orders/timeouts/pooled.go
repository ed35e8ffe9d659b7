package timeouts

import (
	"context"
	"database/sql/driver"
	"errors"
	"io"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"
)

// A pooledConn is a connection to a pooler. It sets the timeouts at the start
// of each transaction. A statement outside a transaction is sent in one batch
// with them, which PostgreSQL runs as an implicit transaction. Unlike BEGIN and
// COMMIT, that adds no round trips during which row locks would be held.
type pooledConn struct {
	*stdlib.Conn
	set string // sets the timeouts for the current transaction
}

// idle reports whether the connection is open and outside a transaction.
func (c pooledConn) idle() bool {
	conn := c.Conn.Conn().PgConn()
	return !conn.IsClosed() && conn.TxStatus() == 'I'
}

// BeginTx implements driver.ConnBeginTx.
func (c pooledConn) BeginTx(ctx context.Context, options driver.TxOptions) (driver.Tx, error) {
	tx, err := c.Conn.BeginTx(ctx, options)
	if err != nil {
		return nil, err
	}
	if _, err := c.Conn.ExecContext(ctx, c.set, nil); err != nil {
		return nil, errors.Join(err, tx.Rollback())
	}
	return tx, nil
}

// ExecContext implements driver.ExecerContext.
func (c pooledConn) ExecContext(ctx context.Context, query string, args []driver.NamedValue) (driver.Result, error) {
	if !c.idle() {
		return c.Conn.ExecContext(ctx, query, args)
	}
	if len(args) == 0 { // may be a script of several statements, which a batch does not allow
		return c.Conn.ExecContext(ctx, c.set+";\n"+query, nil)
	}
	var affected int64
	err := c.send(ctx, query, args, func(rows pgx.Rows) error {
		rows.Close()
		affected = rows.CommandTag().RowsAffected()
		return nil
	})
	return driver.RowsAffected(affected), err
}

// QueryContext implements driver.QueryerContext. Outside a transaction, it
// reads the whole result into memory, so that it can report a failed commit.
func (c pooledConn) QueryContext(ctx context.Context, query string, args []driver.NamedValue) (driver.Rows, error) {
	if !c.idle() {
		return c.Conn.QueryContext(ctx, query, args)
	}
	result := &bufferedRows{}
	if err := c.send(ctx, query, args, result.fill); err != nil {
		return nil, err
	}
	return result, nil
}

// send runs query in a batch with the timeouts and passes its result to read.
func (c pooledConn) send(ctx context.Context, query string, args []driver.NamedValue, read func(pgx.Rows) error) error {
	values := make([]any, len(args))
	for i, arg := range args {
		values[i] = arg.Value
	}
	var batch pgx.Batch
	batch.Queue(c.set)
	batch.Queue(query, values...).Query(read)
	return c.Conn.Conn().SendBatch(ctx, &batch).Close()
}

// bufferedRows implements driver.Rows for a result in memory.
type bufferedRows struct {
	columns []string
	rows    [][]driver.Value
}

func (b *bufferedRows) fill(rows pgx.Rows) error {
	if err := rows.Err(); err != nil {
		return err // FieldDescriptions would panic
	}
	types, fields := rows.Conn().TypeMap(), rows.FieldDescriptions()
	for _, field := range fields {
		b.columns = append(b.columns, field.Name)
	}
	for rows.Next() {
		row := make([]driver.Value, len(fields))
		for i, raw := range rows.RawValues() {
			var err error
			if t, ok := types.TypeForOID(fields[i].DataTypeOID); ok {
				row[i], err = t.Codec.DecodeDatabaseSQLValue(types, t.OID, fields[i].Format, raw)
			} else if raw != nil {
				row[i] = string(raw)
			}
			if err != nil {
				return err
			}
		}
		b.rows = append(b.rows, row)
	}
	return rows.Err()
}

// Columns implements driver.Rows.
func (b *bufferedRows) Columns() []string { return b.columns }

// Close implements driver.Rows.
func (b *bufferedRows) Close() error { return nil }

// Next implements driver.Rows.
func (b *bufferedRows) Next(dest []driver.Value) error {
	if len(b.rows) == 0 {
		return io.EOF
	}
	copy(dest, b.rows[0])
	b.rows = b.rows[1:]
	return nil
}
