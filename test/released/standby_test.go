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
	"github.com/quorumlock/quorumlock/test/released/scene"
)

// During an upgrade, a retry can reach a process that does not know the mark of format 6.
func TestReleasesReplayMarkedRecord(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	withStandby(t, func(db *sql.DB, dsn string) { testReleasesReplay(t, db, dsn) })
}

func testReleasesReplay(t *testing.T, db *sql.DB, dsn string) {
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

// A replay waits for the standby by locking the record, which leaves a new xmax in its row.
func TestStoredMarkMakesReplayAwaitStandby(t *testing.T) {
	t.Parallel()
	forEachSince(t, firstFormat["tx-marked"], func(t *testing.T, release past.Release) {
		withStandby(t, func(_ *sql.DB, dsn string) {
			db := restoreDatabase(t, dsn, storedFile(release, "tx-marked.sql"))
			ageRows(t, db, 0)
			checkout := newCheckout(t, newTxGuard(t, db, false))
			checkReplay(t, checkout, scene.Committed, 201)
			checkReplay(t, checkout, scene.Rejected, 402)
			if n := queryInt(t, db, "SELECT count(*) FROM idempotency_record WHERE xmax::text <> '0'"); n != 1 {
				t.Errorf("%d replays waited, want only that of the committed order", n)
			}
		})
	})
}

func withStandby(t *testing.T, f func(db *sql.DB, dsn string)) {
	t.Helper()
	pgproc.Require(t)
	err := scene.WithStandby(t.Context(), func(db *sql.DB, dsn string) error {
		f(db, dsn)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}
