package main

import (
	"context"
	"database/sql"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"

	_ "github.com/jackc/pgx/v5/stdlib"

	"github.com/quorumlock/quorumlock/fence"
	"github.com/quorumlock/quorumlock/idempotency/pgstore"
	"github.com/quorumlock/quorumlock/internal/harness/pgproc"
	"github.com/quorumlock/quorumlock/test/released/scene"
)

// recordPostgres calls store on a new database, and dumps it to file.
func recordPostgres(ctx context.Context, file string, store func(context.Context, *sql.DB) error) error {
	return withPostgres(ctx, func(db *sql.DB, dsn string) error {
		if err := store(ctx, db); err != nil {
			return err
		}
		return dumpDatabase(ctx, dsn, file)
	})
}

// withPostgres starts a server, calls f with its database, and stops it.
func withPostgres(ctx context.Context, f func(db *sql.DB, dsn string) error) error {
	server, err := pgproc.Start(ctx)
	if err != nil {
		return err
	}
	defer server.Close()
	db, err := sql.Open("pgx", server.DSN("postgres"))
	if err != nil {
		return err
	}
	defer db.Close()
	return f(db, server.DSN("postgres"))
}

// populatePostgres stores idempotency records and fenced resources.
func populatePostgres(ctx context.Context, db *sql.DB) error {
	store, err := pgstore.New(db, pgstore.Config{})
	if err != nil {
		return err
	}
	if _, err := db.ExecContext(ctx, store.Schema()+";"+fence.Schema+`;
		CREATE TABLE product_stock (product_id bigint PRIMARY KEY, available bigint NOT NULL, last_fence bigint NOT NULL DEFAULT 0);
		INSERT INTO product_stock VALUES (42, 10)`); err != nil {
		return err
	}
	tx, err := db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	row := fence.Row{Table: "product_stock", Where: "product_id = $1", Args: []any{42}}
	return errors.Join(
		fence.Table("").Claim(ctx, tx, "stock:42", scene.Fence),
		row.Update(ctx, tx, scene.Fence, "available = available - 1", "available >= 1"),
		tx.Commit(),
		populateStore(ctx, store),
	)
}

func dumpDatabase(ctx context.Context, dsn, file string) error {
	programs, err := pgproc.Find()
	if err != nil {
		return err
	}
	text, err := exec.CommandContext(ctx, filepath.Join(programs, "pg_dump"), "--inserts", "--no-owner", dsn).Output()
	if err != nil {
		return err
	}
	// Remove comments, empty lines and psql meta-commands.
	text = regexp.MustCompile(`(?m)^(--.*|\\.*|)\n`).ReplaceAll(text, nil)
	return os.WriteFile(file, text, 0o644)
}
