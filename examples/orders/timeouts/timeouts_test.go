package timeouts

import (
	"database/sql"
	"errors"
	"reflect"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/quorumlock/quorumlock/internal/harness/pgproc"
)

func open(t *testing.T, dsn string) *sql.DB {
	t.Helper()
	config, err := pgx.ParseConfig(dsn)
	if err != nil {
		t.Fatal(err)
	}
	db := OpenDB(config)
	t.Cleanup(func() { db.Close() })
	return db
}

func wantState(t *testing.T, err error, state string) {
	t.Helper()
	if e, ok := errors.AsType[*pgconn.PgError](err); !ok || e.Code != state {
		t.Errorf("got %v, want SQLSTATE %s", err, state)
	}
}

func TestOpenDBBehindPgBouncer(t *testing.T) {
	pgproc.RequireBouncer(t)
	ctx := t.Context()
	server, err := pgproc.Start(ctx)
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()
	bouncer, err := server.Pool(ctx, "transaction")
	if err != nil {
		t.Fatal(err)
	}
	defer bouncer.Close()
	dsn := bouncer.DSN("postgres") + " default_query_exec_mode=exec"
	plain, db := open(t, dsn), open(t, dsn+" statement_timeout=1min")

	t.Run("statement timeout", func(t *testing.T) {
		const queryCanceled = "57014"
		db := open(t, dsn+" statement_timeout=100ms")
		_, err := db.ExecContext(ctx, "SELECT pg_sleep(20)")
		wantState(t, err, queryCanceled)
		_, err = db.ExecContext(ctx, "SELECT pg_sleep($1)", 20)
		wantState(t, err, queryCanceled)
		wantState(t, db.QueryRowContext(ctx, "SELECT pg_sleep($1)", 20).Err(), queryCanceled)
	})

	t.Run("idle transaction loses its locks", func(t *testing.T) {
		tx, err := open(t, dsn+" idle_in_transaction_session_timeout=1s").BeginTx(ctx, nil)
		if err != nil {
			t.Fatal(err)
		}
		defer tx.Rollback()
		for _, exec := range []func(string, ...any) (sql.Result, error){tx.Exec, db.Exec} {
			if _, err := exec("SELECT pg_advisory_xact_lock(1)"); err != nil {
				t.Fatal(err)
			}
		}
		if err := tx.Commit(); err == nil {
			t.Error("the idle transaction committed")
		}
	})

	t.Run("values match those of the driver", func(t *testing.T) {
		for _, value := range []string{
			"1::int", "-1::bigint", "1.5::float8", "1.50::numeric", "true", "'é'::text", "''::text", "NULL::text", "NULL::bytea",
			`'\x00ff'::bytea`, "''::bytea", `'{"a": 1}'::json`, "'2026-01-02 03:04:05.678+01'::timestamptz", "'pg_class'::regclass",
		} {
			var got, want any
			if err := errors.Join(db.QueryRow("SELECT "+value).Scan(&got), plain.QueryRow("SELECT "+value).Scan(&want)); err != nil {
				t.Fatal(err)
			}
			if at, ok := want.(time.Time); ok && at.Equal(got.(time.Time)) {
				continue
			}
			if !reflect.DeepEqual(got, want) {
				t.Errorf("%s = %#v, want %#v", value, got, want)
			}
		}
	})

	t.Run("results", func(t *testing.T) {
		if _, err := db.Exec("CREATE TABLE t (n int UNIQUE DEFERRABLE INITIALLY DEFERRED); INSERT INTO t VALUES (1), (2)"); err != nil {
			t.Fatal(err)
		}
		result, err := db.Exec("UPDATE t SET n = n WHERE n > $1", 0)
		if err != nil {
			t.Fatal(err)
		}
		if n, _ := result.RowsAffected(); n != 2 {
			t.Errorf("RowsAffected = %d, want 2", n)
		}
		if err := db.QueryRow("SELECT n FROM t WHERE n = $1", 3).Scan(new(int)); !errors.Is(err, sql.ErrNoRows) {
			t.Errorf("empty result: got %v, want ErrNoRows", err)
		}
		const undefinedTable = "42P01"
		wantState(t, db.QueryRow("SELECT n FROM missing").Err(), undefinedTable)
		const uniqueViolation = "23505" // raised by the commit, after the row was returned
		wantState(t, db.QueryRow("INSERT INTO t VALUES ($1) RETURNING n", 1).Scan(new(int)), uniqueViolation)
	})

	t.Run("invalid value", func(t *testing.T) {
		const invalidParameterValue = "22023"
		for _, dsn := range []string{dsn, server.DSN("postgres")} {
			_, err := open(t, dsn+` lock_timeout='it\'s \\'`).Exec("SELECT 1")
			wantState(t, err, invalidParameterValue)
		}
	})
}
