package postgres

import (
	"bytes"
	"context"
	"database/sql"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/quorumlock/quorumlock/fence"
	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/idempotency/pgstore"
)

// forEachPgxMode runs test with a pool in each query execution mode, and behind
// PgBouncer. The pool has no search path, so its table names need prefix. db connects
// to the same tables directly.
func forEachPgxMode(t *testing.T, test func(t *testing.T, db *sql.DB, pool *pgxpool.Pool, prefix string)) {
	for _, name := range []string{"cache_statement", "cache_describe", "describe_exec", "exec", "simple_protocol", "PgBouncer exec", "PgBouncer simple_protocol"} {
		t.Run(name, func(t *testing.T) {
			if testing.Short() && name != "cache_statement" && name != "PgBouncer exec" { // the default, and the manual's advice
				t.Skip("slow")
			}
			db, _ := newStore(t, schema+";"+orders)
			dsn := server.DSN("postgres")
			mode, pooled := strings.CutPrefix(name, "PgBouncer ")
			if pooled {
				dsn = pooler(t, "transaction").DSN("postgres")
			}
			pool, err := pgxpool.New(t.Context(), dsn+" default_query_exec_mode="+mode)
			must(t, err)
			t.Cleanup(pool.Close)
			test(t, db, pool, currentSchema(t, db)+".")
		})
	}
}

func TestClaimPgxFollowsTransaction(t *testing.T) {
	forEachPgxMode(t, func(t *testing.T, db *sql.DB, pool *pgxpool.Pool, prefix string) {
		const high = 1<<53 - 2
		ctx, table, rollback := t.Context(), fence.Table(prefix+"fence"), errors.New("roll back")
		var closed pgx.Tx
		claim := func(table fence.Table, token fence.Token, then error) error {
			return pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) error {
				closed = tx
				if err := fence.ClaimPgx(ctx, tx, table, stock, token); err != nil {
					return err
				}
				return then
			})
		}
		wantErr(t, "first claim", claim(table, high, nil), nil)
		wantErr(t, "rolled back", claim(table, high+1, rollback), rollback)
		wantErr(t, "same lease", claim(table, high, nil), nil)
		wantErr(t, "older lease", claim(table, high-1, nil), fence.ErrStale)
		wantErr(t, "closed", fence.ClaimPgx(ctx, closed, table, stock, high), pgx.ErrTxClosed)
		if err := claim("missing", high, nil); sqlState(err) != "42P01" {
			t.Errorf("missing table: %v, want SQLSTATE 42P01", err)
		}
		if got := queryInt(t, db, last); got != high {
			t.Errorf("stored fencing token = %d, want %d", got, int64(high))
		}
	})
}

func TestUpdatePgxReportsRejectionReason(t *testing.T) {
	forEachPgxMode(t, func(t *testing.T, db *sql.DB, pool *pgxpool.Pool, prefix string) {
		const set, enough = "available = available - $2", "available >= $2"
		resetStock(t, db, 40)
		ctx, row := t.Context(), stockRow
		row.Table = prefix + row.Table
		missing, broken := row, row
		missing.Args, broken.Where = []any{7}, "1 / (product_id - $1) = 0"
		must(t, pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) error {
			wantErr(t, "stale", fence.UpdatePgx(ctx, tx, row, 40, set, enough, 1), fence.ErrStale)
			wantErr(t, "too many", fence.UpdatePgx(ctx, tx, row, 41, set, enough, 11), fence.ErrCondition)
			wantErr(t, "missing", fence.UpdatePgx(ctx, tx, missing, 41, set, enough, 1), fence.ErrNoRow)
			wantErr(t, "refusal", fence.RefusalPgx(ctx, tx, row, 39), fence.ErrStale)
			return fence.UpdatePgx(ctx, tx, row, 41, set, enough, 1)
		}))
		wantRow(t, db, 9, 41)

		must(t, fence.UpdatePgx(ctx, pool, row, 42, set, `last_fence = $3 AND $4 = interval '90 s' AND $5 = '\x00ff'::bytea`,
			1, fence.Token(41), 90*time.Second, []byte{0, 255}))
		must(t, pool.AcquireFunc(ctx, func(c *pgxpool.Conn) error {
			return errors.Join(fence.UpdatePgx(ctx, c, row, 43, set, "", 1), fence.UpdatePgx(ctx, c.Conn(), row, 44, set, "", 1))
		}))
		if err := fence.RefusalPgx(ctx, pool, broken, 45); sqlState(err) != "22012" {
			t.Errorf("division by zero: %v, want SQLSTATE 22012", err)
		}
		wantRow(t, db, 6, 44)
	})
}

// pgx would bind the product ID, 42, in place of the stale fencing token.
func TestUpdateRejectsPgxNamedArgs(t *testing.T) {
	forEachPgxMode(t, func(t *testing.T, db *sql.DB, pool *pgxpool.Pool, prefix string) {
		const set = "available = available - @n"
		resetStock(t, db, 40)
		ctx := t.Context()
		row := fence.Row{Table: prefix + "product_stock", Where: "product_id = @id", Args: []any{pgx.NamedArgs{"id": 42, "n": 1}}}
		for name, err := range map[string]error{
			"Update":    within(ctx, db, func(tx *sql.Tx) error { return row.Update(ctx, tx, 39, set, "") }),
			"UpdatePgx": fence.UpdatePgx(ctx, pool, row, 39, set, ""),
		} {
			if err == nil || !strings.Contains(err.Error(), "named arguments") {
				t.Errorf("%s: %v, want an error about named arguments", name, err)
			}
		}
		wantRow(t, db, 10, 40)
	})
}

func TestCompletePgxIsAtomicWithEffect(t *testing.T) {
	forEachPgxMode(t, func(t *testing.T, db *sql.DB, pool *pgxpool.Pool, prefix string) {
		shared := stdlib.OpenDBFromPool(pool)
		t.Cleanup(func() { shared.Close() })
		s, err := pgstore.New(shared, pgstore.Config{Table: prefix + "idempotency_record"})
		must(t, err)
		must(t, s.Check(t.Context()))
		g := guard(t, s, idempotency.Config{Lease: 2 * time.Minute, StoreTimeout: 30 * time.Second})
		result := idempotency.Result{Response: []byte("\x00\xff'\\x$1")}
		operation := func(ctx context.Context, ex *idempotency.Execution) (idempotency.Result, error) {
			place := func(level pgx.TxIsoLevel, then error) error {
				return pgx.BeginTxFunc(ctx, pool, pgx.TxOptions{IsoLevel: level}, func(tx pgx.Tx) error {
					_, err := tx.Exec(ctx, "INSERT INTO "+prefix+"orders VALUES ('o1001')")
					must(t, err)
					must(t, elapse(db)(ctx, order, time.Second)) // changes the row, as a renewal does
					if err := pgstore.CompletePgx(ctx, tx, s, ex, result); err != nil {
						return err
					}
					return then
				})
			}
			if err := place(pgx.RepeatableRead, nil); sqlState(err) != serialization || !strings.Contains(err.Error(), "lease renewal") {
				t.Errorf("REPEATABLE READ: %v, want SQLSTATE %s and its fix", err, serialization)
			}
			rollback := errors.New("roll back")
			wantErr(t, "rolled back", place(pgx.ReadCommitted, rollback), rollback)
			inState(t, s, running)
			wantErr(t, "committed", place(pgx.ReadCommitted, nil), nil)
			inState(t, s, complete)
			wantErr(t, "repeated", place(pgx.ReadCommitted, nil), idempotency.ErrLeaseLost)
			return result, nil
		}
		for _, replayed := range []bool{false, true} {
			got, info, err := g.Do(t.Context(), orderRequest, operation)
			if err != nil || info.Replayed != replayed || !bytes.Equal(got.Response, result.Response) {
				t.Errorf("got %q, %+v, %v; want Replayed = %t", got.Response, info, err, replayed)
			}
		}
		if n := queryInt(t, db, howMany); n != 1 {
			t.Errorf("%d orders, want 1", n)
		}
		if hours := queryInt(t, db, "SELECT (extract(epoch FROM expires_at - now()) / 3600)::int FROM idempotency_record"); hours != 24 {
			t.Errorf("record expires in %d hours, want 24", hours)
		}
	})
}
