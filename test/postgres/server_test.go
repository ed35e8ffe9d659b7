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

// admin is a pool that is independent of the tests' pools and schemas.
var admin *sql.DB

func TestMain(m *testing.M) {
	if config := os.Getenv(instanceEnv); config != "" {
		fmt.Fprintln(os.Stderr, serveInstance(config))
		os.Exit(1)
	}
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
		if admin, err = sql.Open("pgx", server.DSN("postgres")+" synchronous_commit=off"); err != nil {
			fmt.Fprintln(os.Stderr, err)
			return 1
		}
		defer admin.Close()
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
	run(t, fmt.Sprintf("CREATE SCHEMA %s; SET LOCAL search_path = %[1]s; %s", schema, statements))
	t.Cleanup(func() { run(t, "DROP SCHEMA "+schema+" CASCADE") })

	config.RuntimeParams["synchronous_commit"] = "off" // test data need not survive a crash
	for _, change := range changes {
		change(config)
	}
	db := stdlib.OpenDB(*config)
	db.SetMaxIdleConns(20) // a new session costs more than most tests
	t.Cleanup(func() { db.Close() })
	return db
}

// durable enables synchronous_commit, which Check requires.
func durable(c *pgx.ConnConfig) { c.RuntimeParams["synchronous_commit"] = "on" }

// run executes semicolon-separated statements in one transaction, as the superuser.
func run(t testing.TB, statements string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(t.Context()), waitTimeout)
	defer cancel()
	if _, err := admin.ExecContext(ctx, statements, pgx.QueryExecModeSimpleProtocol); err != nil {
		t.Fatalf("%s: %v", strings.TrimSpace(statements), err)
	}
}
