package postgres

import (
	"context"
	"database/sql"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/idempotency/pgstore"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/jobs"
	"github.com/quorumlock/quorumlock/redlocktest"
)

// payInterest is the recipe in docs/jobs.md.
func payInterest(ctx context.Context, db *sql.DB, day string) error {
	guard, err := pgstore.NewTxGuard(ctx, db, pgstore.TxConfig{
		ExecTimeout: time.Hour,           // a paused host can block retries for two hours
		Retention:   90 * 24 * time.Hour, // an older day could be paid again
	})
	if err != nil {
		return err
	}
	request := idempotency.Request{Key: idempotency.Key{Operation: "interest", Principal: "cron", Value: day}, Fingerprint: "v1"}
	_, _, err = guard.Do(ctx, request, func(ctx context.Context, _ *idempotency.Execution) (idempotency.Result, error) {
		_, err := pgstore.Tx(ctx).ExecContext(ctx, "UPDATE accounts SET balance = balance * 1.0001")
		return idempotency.Result{}, err
	})
	return err
}

const accounts = "CREATE TABLE accounts (balance numeric); INSERT INTO accounts VALUES (10000)"

func wantPayments(t *testing.T, db *sql.DB, want int64) {
	t.Helper()
	if got := queryInt(t, db, "SELECT round(balance)::bigint - 10000 FROM accounts"); got != want {
		t.Errorf("interest was paid %d times, want %d", got, want)
	}
}

func TestJobCommitsOnceDespiteLostLockAndPausedHost(t *testing.T) {
	db := database(t, accounts)
	nodes := redlocktest.NewNodes(3)
	results := make(chan error, 2)
	var hosts sync.WaitGroup
	defer hosts.Wait()
	start := func() {
		locker := nodes.Locker(t, redlock.Config{})
		hosts.Go(func() {
			results <- jobs.Once(t.Context(), locker, "interest", 20*time.Second, func(ctx context.Context, _ *redlock.Lease) error {
				return payInterest(ctx, db, "monday")
			})
		})
	}

	// Pause the first host inside its transaction.
	blocker, err := db.BeginTx(t.Context(), nil)
	must(t, err)
	defer blocker.Rollback()
	_, err = blocker.ExecContext(t.Context(), "LOCK TABLE accounts")
	must(t, err)
	const blocked = "FROM pg_locks WHERE relation = 'accounts'::regclass AND NOT granted"
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	start()
	until(t, ctx, db, "SELECT count(*) = 1 "+blocked)
	nodes.Lose("interest")
	nodes.Lose("interest:hold")
	start()
	wantErr(t, "the second host", <-results, idempotency.ErrInProgress)
	must(t, blocker.Rollback())
	wantErr(t, "the first host", <-results, redlock.ErrLost)
	wantPayments(t, db, 1)
	must(t, payInterest(ctx, db, "monday"))
	wantPayments(t, db, 1)
	must(t, payInterest(ctx, db, "tuesday"))
	wantPayments(t, db, 2)
}

func TestFailedJobCanBeRetried(t *testing.T) {
	db := database(t, accounts+"; ALTER TABLE accounts ADD CONSTRAINT frozen CHECK (balance = 10000)")
	if err := payInterest(t.Context(), db, "monday"); sqlState(err) != "23514" {
		t.Fatalf("got %v, want a check violation", err)
	}
	_, err := db.ExecContext(t.Context(), "ALTER TABLE accounts DROP CONSTRAINT frozen")
	must(t, err)
	must(t, payInterest(t.Context(), db, "monday"))
	wantPayments(t, db, 1)
}
