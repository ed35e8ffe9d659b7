package pgstore

import (
	"context"
	"database/sql"
	"errors"
	"sync"

	"github.com/quorumlock/quorumlock/internal/txscope"
)

// A driverTx is a transaction of database/sql or pgx. A context limits only the call that it is passed to.
type driverTx interface {
	// Handle and Interrupt implement [txguard.Tx].
	Handle() any
	Interrupt() bool

	// exec returns the number of rows affected. Without args, it accepts several statements.
	exec(ctx context.Context, statement string, args ...any) (int64, error)

	// queryRow scans the first row into dest, or returns [sql.ErrNoRows].
	queryRow(ctx context.Context, dest []any, statement string, args ...any) error

	// commit and rollback release the connection, even if they fail. rollback returns
	// [txscope.ErrEnded] if the driver's Commit or Rollback was already called.
	commit(ctx context.Context) error
	rollback(ctx context.Context) error
}

// A beginFunc takes a connection from a pool and begins a transaction.
type beginFunc func(ctx context.Context, level sql.IsolationLevel) (driverTx, error)

// sqlTx adapts a database/sql transaction to driverTx.
type sqlTx struct {
	tx *sql.Tx

	// abort cancels the context of tx. There is no other way to stop a Commit or Rollback.
	abort context.CancelFunc

	rollbackOnce sync.Once // calls tx.Rollback only once, for both Interrupt and rollback
	rollbackErr  error     // the result of tx.Rollback
}

// beginSQL begins a transaction on db. ctx limits only this call, not the transaction.
func beginSQL(ctx context.Context, db *sql.DB, level sql.IsolationLevel) (driverTx, error) {
	lifetime, abort := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, abort)
	tx, err := db.BeginTx(lifetime, &sql.TxOptions{Isolation: level})
	if !stop() {
		return nil, ctx.Err() // database/sql rolls back
	}
	if err != nil {
		abort()
		return nil, err
	}
	return &sqlTx{tx: tx, abort: abort}, nil
}

// Handle returns the *sql.Tx that operations get from [Tx].
func (t *sqlTx) Handle() any { return t.tx }

// Interrupt rolls back, which is safe while the operation uses tx. It returns true: the connection is free.
func (t *sqlTx) Interrupt() bool {
	t.rollbackOnce.Do(func() { t.rollbackErr = t.tx.Rollback() })
	return true
}

// exec executes statement in the transaction, and returns the number of rows affected.
func (t *sqlTx) exec(ctx context.Context, statement string, args ...any) (int64, error) {
	result, err := t.tx.ExecContext(ctx, statement, args...)
	if err != nil {
		return 0, err
	}
	return result.RowsAffected()
}

func (t *sqlTx) queryRow(ctx context.Context, dest []any, statement string, args ...any) error {
	return t.tx.QueryRowContext(ctx, statement, args...).Scan(dest...)
}

func (t *sqlTx) commit(ctx context.Context) error {
	return t.end(ctx, t.tx.Commit)
}

func (t *sqlTx) rollback(ctx context.Context) error {
	return t.end(ctx, func() error {
		t.Interrupt()
		return t.rollbackErr
	})
}

// end calls finish, which commits or rolls back, and aborts it when ctx is done.
func (t *sqlTx) end(ctx context.Context, finish func() error) error {
	defer t.abort()
	stop := context.AfterFunc(ctx, t.abort)
	err := finish()
	aborted := !stop()
	switch {
	case err != nil && aborted:
		return ctx.Err()
	case errors.Is(err, sql.ErrTxDone):
		return txscope.ErrEnded
	}
	return err
}
