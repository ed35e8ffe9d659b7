package databases

import (
	"context"
	"database/sql"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/quorumlock/quorumlock/idempotency/pgstore"
)

// inTx keeps all of work's writes or none. It joins the guard's transaction if ctx has one.
func inTx(ctx context.Context, db *sql.DB, work func(*sql.Tx) error) error {
	if tx := pgstore.Tx(ctx); tx != nil {
		return inSavepoint(ctx, tx, work)
	}
	tx, err := db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer tx.Rollback()
	if err := work(tx); err != nil {
		return err
	}
	return tx.Commit()
}

func inSavepoint(ctx context.Context, tx *sql.Tx, work func(*sql.Tx) error) error {
	if _, err := tx.ExecContext(ctx, "SAVEPOINT repository"); err != nil {
		return err
	}
	released := false
	defer func() {
		if !released { // also after a panic, or if ctx has ended
			undo, cancel := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second)
			defer cancel()
			tx.ExecContext(undo, "ROLLBACK TO repository; RELEASE repository")
		}
	}()
	if err := work(tx); err != nil {
		return err
	}
	_, err := tx.ExecContext(ctx, "RELEASE repository")
	released = err == nil
	return err
}

// inTxPgx is like inTx for a pgxpool.Pool.
func inTxPgx(ctx context.Context, pool *pgxpool.Pool, work func(pgx.Tx) error) error {
	outer := pgstore.TxPgx[pgx.Tx](ctx)
	if outer == nil {
		return pgx.BeginFunc(ctx, pool, work)
	}
	if _, err := outer.Exec(ctx, "SAVEPOINT repository"); err != nil {
		return err
	}
	released := false
	defer func() {
		if !released { // also after a panic, or if ctx has ended
			undo, cancel := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second)
			defer cancel()
			outer.Exec(undo, "ROLLBACK TO repository; RELEASE repository")
		}
	}()
	if err := work(outer); err != nil {
		return err
	}
	_, err := outer.Exec(ctx, "RELEASE repository")
	released = err == nil
	return err
}
