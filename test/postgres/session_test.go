package postgres

import (
	"context"
	"database/sql"
	"errors"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
)

// serialization is the SQLSTATE of a serialization failure, after which the
// transaction must be retried.
const serialization = "40001"

// levels lists the isolation levels that PostgreSQL implements, weakest first.
var levels = []sql.IsolationLevel{sql.LevelReadCommitted, sql.LevelRepeatableRead, sql.LevelSerializable}

// A session is an open transaction and the PID of its server backend.
type session struct {
	*sql.Tx
	db  *sql.DB
	pid int
}

// begin starts a transaction without taking a snapshot. If it is still open
// when the test ends, it is rolled back.
func begin(t *testing.T, db *sql.DB, level sql.IsolationLevel) *session {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(t.Context()), waitTimeout)
	t.Cleanup(cancel)
	conn, err := db.Conn(ctx)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	s := &session{db: db}
	if err := conn.QueryRowContext(ctx, "SELECT pg_backend_pid()").Scan(&s.pid); err != nil {
		t.Fatal(err)
	}
	if s.Tx, err = conn.BeginTx(ctx, &sql.TxOptions{Isolation: level}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Rollback() })
	return s
}

// whileWaiting runs act in a goroutine, waits until another transaction blocks
// it, calls meanwhile and returns act's result. It fails the test if act
// returns without blocking.
func (s *session) whileWaiting(t *testing.T, act func() error, meanwhile func()) error {
	t.Helper()
	done := make(chan error, 1)
	go func() { done <- act() }()
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	for waits := false; !waits; {
		select {
		case err := <-done:
			t.Fatalf("call returned %v, want it to block on another transaction", err)
		case <-tick.C:
		}
		err := s.db.QueryRowContext(ctx, "SELECT cardinality(pg_blocking_pids($1)) > 0", s.pid).Scan(&waits)
		if err != nil {
			t.Fatal(err)
		}
	}
	meanwhile()
	return <-done
}

// wantErr fails the test unless errors.Is(err, want) is true.
func wantErr(t *testing.T, what string, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Errorf("%s: got %v, want %v", what, err, want)
	}
}

// must stops the test if err is not nil.
func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// sqlState returns the SQLSTATE of err, or "" if err is not a PostgreSQL error.
func sqlState(err error) string {
	var e *pgconn.PgError
	if errors.As(err, &e) {
		return e.Code
	}
	return ""
}

// queryInt runs a query outside any open transaction and returns its single
// integer result.
func queryInt(t *testing.T, db *sql.DB, query string) int64 {
	t.Helper()
	var n int64
	must(t, db.QueryRowContext(t.Context(), query).Scan(&n))
	return n
}
