package postgres

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	_ "github.com/lib/pq" // registers the "postgres" driver

	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/idempotency/pgstore"
	"github.com/quorumlock/quorumlock/internal/harness/pgproc"
)

// pooler starts PgBouncer in front of the shared server for the duration of the
// test.
func pooler(t *testing.T, mode string) *pgproc.Bouncer {
	t.Helper()
	pgproc.RequireBouncer(t)
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	b, err := server.Pool(ctx, mode)
	must(t, err)
	t.Cleanup(func() { b.Close() })
	return b
}

// openStore opens a pool with the given driver and DSN and returns it with a
// Store. It does not create the table.
func openStore(t *testing.T, table, driver, dsn string) (*sql.DB, *pgstore.Store) {
	t.Helper()
	db, err := sql.Open(driver, dsn)
	must(t, err)
	t.Cleanup(func() { db.Close() })
	db.SetMaxOpenConns(20)
	s, err := pgstore.New(db, pgstore.Config{Table: table})
	must(t, err)
	return db, s
}

// Behind a connection pooler, either the store works reliably or Check names a
// setting that makes it work.
func TestPoolerWorksOrCheckSuggestsFix(t *testing.T) {
	for _, c := range []struct{ mode, driver, setting, want string }{
		{"session", "pgx", "", ""},
		{"transaction", "pgx", "", "default_query_exec_mode=exec"},
		{"transaction", "pgx", "default_query_exec_mode=exec", ""},
		{"transaction", "pgx", "default_query_exec_mode=simple_protocol", ""},
		{"transaction", "postgres", "", "binary_parameters=yes"},
		{"transaction", "postgres", "binary_parameters=yes", ""},
		{"statement", "pgx", "default_query_exec_mode=exec", "pool_mode=transaction"},
	} {
		t.Run(strings.Join([]string{c.mode, c.driver, c.setting}, " "), func(t *testing.T) {
			direct, _ := newStore(t, "")
			var schema string
			must(t, direct.QueryRowContext(t.Context(), "SELECT current_schema()").Scan(&schema))
			db, s := openStore(t, schema+".idempotency_record", c.driver, pooler(t, c.mode).DSN("postgres")+" "+c.setting)
			err := s.Check(t.Context())
			if c.want != "" {
				if err == nil || !strings.Contains(err.Error(), c.want) {
					t.Errorf("Check returned %v, want %q", err, c.want)
				}
				return
			}
			wantErr(t, "Check", err, nil)
			if left := queryInt(t, direct, "SELECT count(*) FROM idempotency_record"); left != 0 {
				t.Errorf("Check left %d records, want 0", left)
			}
			wantErr(t, "100 orders", placeOrders(t, db, s), nil)
		})
	}
}

// placeOrders places 100 orders concurrently, submits each one twice, and returns
// the joined errors.
func placeOrders(t *testing.T, db *sql.DB, s *pgstore.Store) error {
	g := guard(t, s, idempotency.Config{Lease: 2 * time.Minute, StoreTimeout: 30 * time.Second}) // long enough for a loaded machine
	errs := make([]error, 100)
	var all sync.WaitGroup
	for i := range errs {
		all.Go(func() {
			r := orderRequest
			r.Key.Value = fmt.Sprint(i)
			var runs atomic.Int32
			for range 2 {
				result, info, err := g.Do(t.Context(), r, func(ctx context.Context, ex *idempotency.Execution) (idempotency.Result, error) {
					runs.Add(1)
					placed := idempotency.Result{Response: []byte(r.Key.Value)}
					return placed, within(ctx, db, func(tx *sql.Tx) error { return s.CompleteTx(ctx, tx, ex, placed) })
				})
				if err != nil || !info.Stored || string(result.Response) != r.Key.Value || runs.Load() != 1 {
					errs[i] = fmt.Errorf("order %d: %q, %+v, %d executions, %w", i, result.Response, info, runs.Load(), errors.Join(err, info.StoreErr))
				}
			}
		})
	}
	all.Wait()
	return errors.Join(errs...)
}
