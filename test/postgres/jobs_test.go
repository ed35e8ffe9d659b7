package postgres

import (
	"context"
	"database/sql"
	"errors"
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
func payInterest(ctx context.Context, db *sql.DB, store *pgstore.Store, day string) error {
	guard, err := idempotency.New(store, idempotency.Config{
		ExecTimeout: time.Hour,
		Retention:   90 * 24 * time.Hour, // an older day could be paid again
		Reconciler: func(context.Context, idempotency.Record) (idempotency.Verdict, error) {
			return idempotency.DidNotHappen(), nil // the record commits with the effect
		},
	})
	if err != nil {
		return err
	}
	request := idempotency.Request{Key: idempotency.Key{Operation: "interest", Principal: "cron", Value: day}, Fingerprint: "v1"}
	_, _, err = guard.Do(ctx, request, func(ctx context.Context, ex *idempotency.Execution) (done idempotency.Result, err error) {
		tx, err := db.BeginTx(ctx, nil)
		if err != nil {
			return done, err
		}
		defer tx.Rollback()
		if _, err := tx.ExecContext(ctx, "UPDATE accounts SET balance = balance * 1.0001"); err != nil {
			return done, err
		}
		if err := store.CompleteTx(ctx, tx, ex, done); err != nil {
			return done, err
		}
		return done, tx.Commit()
	})
	return err
}

const accounts = "CREATE TABLE accounts (balance numeric); INSERT INTO accounts VALUES (10000)"

var monday = idempotency.Key{Operation: "interest", Principal: "cron", Value: "monday"}

func wantPayments(t *testing.T, db *sql.DB, want int64) {
	t.Helper()
	if got := queryInt(t, db, "SELECT round(balance)::bigint - 10000 FROM accounts"); got != want {
		t.Errorf("interest was paid %d times, want %d", got, want)
	}
}

func TestJobCommitsOnceDespiteLostLockAndPausedHost(t *testing.T) {
	db, store := newStore(t, accounts)
	nodes := redlocktest.NewNodes(3)
	results := make(chan error, 2)
	var hosts sync.WaitGroup
	defer hosts.Wait()
	start := func() {
		locker := nodes.Locker(t, redlock.Config{})
		hosts.Go(func() {
			results <- jobs.Once(t.Context(), locker, "interest", 20*time.Second, func(ctx context.Context, _ *redlock.Lease) error {
				return payInterest(ctx, db, store, monday.Value)
			})
		})
	}

	// Pause both hosts inside their transactions.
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
	must(t, elapse(db)(ctx, monday, time.Minute))
	start()
	until(t, ctx, db, "SELECT count(*) = 2 "+blocked)
	must(t, blocker.Rollback())

	a, b := <-results, <-results
	if a != nil && b != nil || !errors.Is(errors.Join(a, b), redlock.ErrLost) {
		t.Errorf("the hosts got %v and %v, want one success and ErrLost", a, b)
	}
	wantPayments(t, db, 1)
	must(t, payInterest(ctx, db, store, monday.Value))
	wantPayments(t, db, 1)
	must(t, payInterest(ctx, db, store, "tuesday"))
	wantPayments(t, db, 2)
}

func TestFailedJobCanBeRetried(t *testing.T) {
	db, store := newStore(t, accounts+"; ALTER TABLE accounts ADD CONSTRAINT frozen CHECK (balance = 10000)")
	if err := payInterest(t.Context(), db, store, monday.Value); sqlState(err) != "23514" {
		t.Fatalf("got %v, want a check violation", err)
	}
	_, err := db.ExecContext(t.Context(), "ALTER TABLE accounts DROP CONSTRAINT frozen")
	must(t, err)
	must(t, elapse(db)(t.Context(), monday, time.Minute))
	must(t, payInterest(t.Context(), db, store, monday.Value))
	wantPayments(t, db, 1)
}
