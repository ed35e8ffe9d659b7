package postgres

import (
	"context"
	"database/sql"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/quorumlock/quorumlock/idempotency/pgstore"
	"github.com/quorumlock/quorumlock/internal/harness/pgproc"
)

// wantCheck fails the test unless Check returns an error that contains want. If want
// is empty, Check must return nil.
func wantCheck(t *testing.T, name string, s *pgstore.Store, want string) {
	t.Helper()
	err := s.Check(t.Context())
	if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
		t.Errorf("%s: Check returned %v, want %q", name, err, want)
	}
}

func TestCheckReportsMisconfiguration(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	s, err := pgstore.New(nil, pgstore.Config{})
	must(t, err)
	for name, c := range map[string]struct{ schema, setting, value, want string }{
		"valid":          {s.Schema(), "application_name", "test", ""},
		"no table":       {"SELECT 1", "application_name", "test", "idempotency_record"},
		"wrong schema":   {s.Schema(), "search_path", "public", "search_path is public"},
		"wrong columns":  {"CREATE TABLE idempotency_record (key text)", "application_name", "test", "fingerprint"},
		"no primary key": {s.Schema() + "; ALTER TABLE idempotency_record DROP CONSTRAINT idempotency_record_pkey", "application_name", "test", "ON CONFLICT"},
		"unlogged":       {s.Schema() + "; ALTER TABLE idempotency_record SET UNLOGGED", "application_name", "test", "SET LOGGED"},
		"isolation":      {s.Schema(), "default_transaction_isolation", "repeatable read", "default_transaction_isolation"},
		"async commit":   {s.Schema(), "synchronous_commit", "off", "synchronous_commit"},
		"read only":      {s.Schema(), "default_transaction_read_only", "on", "default_transaction_read_only"},
	} {
		db := database(t, c.schema, durable, func(p *pgx.ConnConfig) { p.RuntimeParams[c.setting] = c.value })
		s, err := pgstore.New(db, pgstore.Config{})
		must(t, err)
		wantCheck(t, name, s, c.want)
	}
}

// Check must fail until all required privileges are granted, and the GRANT that
// it suggests must be sufficient.
func TestCheckReportsMissingPrivileges(t *testing.T) {
	direct, _ := newStore(t, "CREATE ROLE clerk")
	var schema string
	must(t, direct.QueryRowContext(t.Context(), "SELECT current_schema()").Scan(&schema))
	t.Cleanup(func() { run(t, "DROP OWNED BY clerk; DROP ROLE clerk") })
	_, s := openStore(t, schema+".idempotency_record", "pgx", server.DSN("postgres")+" role=clerk")
	wantCheck(t, "no privileges", s, "permission denied")
	for _, grant := range []string{"USAGE ON SCHEMA " + schema, "SELECT ON idempotency_record", "INSERT ON idempotency_record", "UPDATE ON idempotency_record"} {
		_, err := direct.ExecContext(t.Context(), "GRANT "+grant+" TO clerk")
		must(t, err)
		wantCheck(t, grant, s, "GRANT SELECT, INSERT, UPDATE, DELETE")
	}
	_, err := direct.ExecContext(t.Context(), "GRANT DELETE ON idempotency_record TO clerk")
	must(t, err)
	wantCheck(t, "all privileges", s, "")
}

// This test needs a dedicated server because it changes global settings and
// adds a standby.
func TestCheckReportsDurabilityRisks(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	pgproc.Require(t)
	ctx, cancel := context.WithTimeout(t.Context(), 3*waitTimeout)
	defer cancel()
	primary, err := pgproc.Start(ctx)
	must(t, err)
	defer primary.Close()
	db, s := openStore(t, "", "pgx", primary.DSN("postgres"))
	_, err = db.ExecContext(ctx, s.Schema())
	must(t, err)
	wantCheck(t, "default settings", s, "")

	for _, setting := range []string{"fsync", "full_page_writes"} {
		set(t, ctx, db, setting, "off")
		wantCheck(t, setting, s, setting+" is off")
		set(t, ctx, db, setting, "on")
	}

	standby, err := primary.Standby(ctx)
	must(t, err)
	defer standby.Close()
	until(t, ctx, db, "SELECT count(*) > 0 FROM pg_stat_replication WHERE state = 'streaming'")
	wantCheck(t, "asynchronous standby", s, "synchronous_standby_names is empty")
	_, err = pgstore.NewTxGuard(ctx, db, pgstore.TxConfig{})
	wantErr(t, "NewTxGuard with an asynchronous standby", err, nil)
	set(t, ctx, db, "synchronous_standby_names", "*")
	wantCheck(t, "synchronous standby", s, "")
	_, copied := openStore(t, "", "pgx", standby.DSN("postgres"))
	wantCheck(t, "connected to the standby", copied, "it is a standby")
	set(t, ctx, db, "synchronous_standby_names", "") // keep commits from blocking during shutdown
}

// set changes a server setting and waits until it takes effect.
func set(t *testing.T, ctx context.Context, db *sql.DB, name, value string) {
	t.Helper()
	_, err := db.ExecContext(ctx, "ALTER SYSTEM SET "+name+" = '"+value+"'")
	must(t, err)
	_, err = db.ExecContext(ctx, "SELECT pg_reload_conf()")
	must(t, err)
	db.SetMaxIdleConns(0) // only new sessions are guaranteed to see the change
	until(t, ctx, db, "SELECT current_setting('"+name+"') = '"+value+"'")
	db.SetMaxIdleConns(20)
}

// until polls a boolean query until it returns true.
func until(t *testing.T, ctx context.Context, db *sql.DB, question string) {
	t.Helper()
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for yes := false; !yes; <-tick.C {
		must(t, db.QueryRowContext(ctx, question).Scan(&yes))
	}
}
