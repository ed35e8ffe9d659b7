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

func recordPostgres(ctx context.Context, file string) error {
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
	if err := errors.Join(
		fence.Table("").Claim(ctx, tx, "stock:42", scene.Fence),
		row.Update(ctx, tx, scene.Fence, "available = available - 1", "available >= 1"),
		tx.Commit(),
		populateStore(ctx, store),
	); err != nil {
		return err
	}

	programs, err := pgproc.Find()
	if err != nil {
		return err
	}
	text, err := exec.CommandContext(ctx, filepath.Join(programs, "pg_dump"), "--inserts", "--no-owner", server.DSN("postgres")).Output()
	if err != nil {
		return err
	}
	// Remove comments, empty lines and psql meta-commands.
	text = regexp.MustCompile(`(?m)^(--.*|\\.*|)\n`).ReplaceAll(text, nil)
	return os.WriteFile(file, text, 0o644)
}
