package released

import (
	"context"
	"database/sql"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/internal/harness/pgproc"
	"github.com/quorumlock/quorumlock/test/released/past"
)

// During an upgrade, a retry can reach a process that does not know the mark of format 6.
func TestReleasesReplayMarkedRecord(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	db, dsn := startSynchronousPair(t)
	request := idempotency.Request{Key: idempotency.Key{Operation: "orders", Principal: "u1", Value: "k"}, Fingerprint: "v1"}
	_, _, err := newTxGuard(t, db, false).Do(t.Context(), request, func(context.Context, *idempotency.Execution) (idempotency.Result, error) {
		return idempotency.Result{Response: []byte("placed")}, nil
	})
	if err != nil {
		t.Fatal(err)
	}
	forEachSince(t, firstFormat["tx"], func(t *testing.T, release past.Release) {
		dir := filepath.Join(past.Require(t, release), "test/released/replay")
		writeFile(t, filepath.Join(dir, "main.go"), readFile(t, "replay/main.go"))
		out, err := exec.CommandContext(t.Context(), build(t, dir), dsn, "orders", "u1", "k", "v1").CombinedOutput()
		if err != nil || string(out) != "placed\nplaced\n" {
			t.Errorf("got %q and %v, want two replays", out, err)
		}
	})
	if n := queryInt(t, db, "SELECT count(*) FROM idempotency_record WHERE taken_over = 'SYNCHRONOUS'"); n != 1 {
		t.Errorf("%d records have the mark, want 1", n)
	}
}

// startSynchronousPair starts a primary and its synchronous standby, and connects to the primary.
func startSynchronousPair(t *testing.T) (db *sql.DB, dsn string) {
	t.Helper()
	pgproc.Require(t)
	primary, err := pgproc.Start(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { primary.Close() })
	dsn = primary.DSN("postgres")
	db, err = sql.Open("pgx", dsn)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { db.Close() })
	db.SetMaxIdleConns(0) // no connection survives the restart
	if _, err := db.ExecContext(t.Context(), "ALTER SYSTEM SET synchronous_standby_names = '*'"); err != nil {
		t.Fatal(err)
	}
	if err := primary.Restart(t.Context()); err != nil {
		t.Fatal(err)
	}
	standby, err := primary.Standby(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { standby.Close() })
	return db, dsn
}
