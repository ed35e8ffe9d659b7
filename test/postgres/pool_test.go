package postgres

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/idempotency/pgstore"
)

const (
	poolSize   = 4 // pgxpool's default on a small machine
	shortLease = 3 * time.Second
)

// newPgxPool returns a pool for the schema of db.
func newPgxPool(t *testing.T, db *sql.DB) *pgxpool.Pool {
	pool, err := pgxpool.New(t.Context(), fmt.Sprintf("%s search_path=%s pool_max_conns=%d", server.DSN("postgres"), currentSchema(t, db), poolSize))
	must(t, err)
	t.Cleanup(pool.Close)
	return pool
}

// newPgxStore follows the recipe in pgstore's package comment.
func newPgxStore(t *testing.T, pool *pgxpool.Pool) *pgstore.Store {
	ctx := t.Context()
	own, err := pgxpool.NewWithConfig(ctx, pool.Config())
	must(t, err)
	t.Cleanup(own.Close)
	store, err := pgstore.New(stdlib.OpenDBFromPool(own), pgstore.Config{})
	must(t, err)
	return store
}

// A transaction calls work while it holds a connection, and then completes ex.
type transaction func(ctx context.Context, ex *idempotency.Execution, work func()) error

func pgxTransaction(pool *pgxpool.Pool, s *pgstore.Store) transaction {
	return func(ctx context.Context, ex *idempotency.Execution, work func()) error {
		return pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) error {
			work()
			return pgstore.CompletePgx(ctx, tx, s, ex, idempotency.Result{})
		})
	}
}

// fillPool runs poolSize operations whose transactions overlap. Each lasts for hold, or until its
// context is canceled and then until that of the others is.
func fillPool(t *testing.T, s *pgstore.Store, hold time.Duration, run transaction) (errs [poolSize]error) {
	if testing.Short() {
		t.Skip("depends on timing")
	}
	g := guard(t, s, idempotency.Config{Lease: shortLease, StoreTimeout: shortLease / 3})
	var calls, working sync.WaitGroup
	working.Add(poolSize)
	for i := range errs {
		calls.Go(func() {
			request, done := orderRequest, sync.OnceFunc(working.Done)
			defer done()
			request.Key.Value = fmt.Sprint("request", i)
			_, _, errs[i] = g.Do(t.Context(), request, func(ctx context.Context, ex *idempotency.Execution) (idempotency.Result, error) {
				return idempotency.Result{}, run(ctx, ex, func() {
					select {
					case <-time.After(hold):
					case <-ctx.Done():
					}
					done()
					working.Wait()
				})
			})
		})
	}
	calls.Wait()
	return errs
}

func TestPgxRecipeRenewsWhilePoolIsFull(t *testing.T) {
	db, _ := newStore(t, orders)
	pool := newPgxPool(t, db)
	s := newPgxStore(t, pool)
	for _, err := range fillPool(t, s, shortLease*3/2, pgxTransaction(pool, s)) {
		wantErr(t, "transaction that outlasts a lease", err, nil)
	}
}

func TestStarvedRenewalIsNamedInError(t *testing.T) {
	check := func(t *testing.T, s *pgstore.Store, run transaction) {
		for _, err := range fillPool(t, s, waitTimeout, run) {
			if !errors.Is(err, context.Canceled) || !errors.Is(err, idempotency.ErrLeaseLost) ||
				errors.Is(err, context.DeadlineExceeded) || errors.Is(err, idempotency.ErrStoreUnavailable) ||
				strings.Count(err.Error(), "no connection") != 1 || !strings.Contains(err.Error(), "its own pool") {
				t.Errorf("got %v, want context.Canceled, ErrLeaseLost, the cause and the fix", err)
			}
			t.Log(err)
		}
	}
	t.Run("pgx", func(t *testing.T) {
		db, _ := newStore(t, orders)
		pool := newPgxPool(t, db)
		s, err := pgstore.New(stdlib.OpenDBFromPool(pool), pgstore.Config{})
		must(t, err)
		check(t, s, func(ctx context.Context, ex *idempotency.Execution, work func()) error {
			err := pgxTransaction(pool, s)(ctx, ex, work)
			wantErr(t, "CompletePgx", err, idempotency.ErrLeaseLost)
			return err
		})
	})
	t.Run("database/sql", func(t *testing.T) {
		db, s := newStore(t, orders)
		db.SetMaxOpenConns(poolSize)
		check(t, s, func(ctx context.Context, _ *idempotency.Execution, work func()) error {
			tx, err := db.BeginTx(t.Context(), nil) // with ctx, the first loss would free a connection for the others
			if err != nil {
				return err
			}
			defer tx.Rollback()
			work()
			_, err = tx.ExecContext(ctx, "SELECT 1")
			return err
		})
	})
}
