package postgres

import (
	"context"
	"database/sql"
	"fmt"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/quorumlock/quorumlock/internal/harness/pgproc"
)

// waitTimeout is how long a test waits for an operation before it fails.
const waitTimeout = time.Minute

// server is the shared PostgreSQL server, or nil if PostgreSQL is not
// installed. Each test uses its own schema, because creating databases would
// dominate the run time.
var server *pgproc.Server

func TestMain(m *testing.M) {
	os.Exit(onServer(m))
}

func onServer(m *testing.M) int {
	if _, err := pgproc.Find(); err == nil {
		ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
		defer cancel()
		if server, err = pgproc.Start(ctx); err != nil {
			fmt.Fprintln(os.Stderr, err)
			return 1
		}
		defer server.Close()
	}
	return m.Run()
}

var schemas atomic.Int32

// database creates a schema, runs statements in it and returns a pool that uses
// it. The functions in changes modify the pool's connection settings.
func database(t testing.TB, statements string, changes ...func(*pgx.ConnConfig)) *sql.DB {
	t.Helper()
	pgproc.Require(t)
	config, err := pgx.ParseConfig(server.DSN("postgres"))
	if err != nil {
		t.Fatal(err)
	}
	schema := fmt.Sprintf("test%d", schemas.Add(1))
	config.RuntimeParams["search_path"] = schema
	run(t, config, "CREATE SCHEMA "+schema+"; "+statements)
	t.Cleanup(func() { run(t, config, "DROP SCHEMA "+schema+" CASCADE") })

	pooled := config.Copy()
	pooled.RuntimeParams["synchronous_commit"] = "off" // test data need not survive a crash
	for _, change := range changes {
		change(pooled)
	}
	db := stdlib.OpenDB(*pooled)
	t.Cleanup(func() { db.Close() })
	return db
}

// durable enables synchronous_commit, which Check requires.
func durable(c *pgx.ConnConfig) { c.RuntimeParams["synchronous_commit"] = "on" }

// run executes semicolon-separated statements on a new connection.
func run(t testing.TB, config *pgx.ConnConfig, statements string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(t.Context()), waitTimeout)
	defer cancel()
	conn, err := pgx.ConnectConfig(ctx, config)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close(ctx)
	if _, err := conn.Exec(ctx, statements, pgx.QueryExecModeSimpleProtocol); err != nil {
		t.Fatalf("%s: %v", strings.TrimSpace(statements), err)
	}
}
