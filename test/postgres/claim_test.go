package postgres

import (
	"context"
	"database/sql"
	"errors"
	"testing"

	"github.com/quorumlock/quorumlock/fence"
)

const fences = fence.Table("")

const (
	stock     = "stock:42"
	last      = "SELECT last FROM fence WHERE resource = 'stock:42'"
	available = "SELECT available FROM product_stock WHERE product_id = 42"

	schema = fence.Schema + `;
		CREATE TABLE product_stock (
			product_id bigint PRIMARY KEY,
			available  bigint NOT NULL CHECK (available >= 0),
			last_fence bigint NOT NULL DEFAULT 0
		)`
)

// resetStock resets the tables to ten units of product 42. If seen is nonzero, it
// becomes the product's highest fencing token.
func resetStock(t *testing.T, db *sql.DB, seen fence.Token) {
	t.Helper()
	_, err := db.ExecContext(t.Context(), "TRUNCATE fence, product_stock")
	must(t, err)
	_, err = db.ExecContext(t.Context(), "INSERT INTO product_stock VALUES (42, 10, $1)", seen)
	must(t, err)
	if seen != 0 {
		_, err = db.ExecContext(t.Context(), "INSERT INTO fence VALUES ($1, $2)", stock, seen)
		must(t, err)
	}
}

func (s *session) claim(t *testing.T, token fence.Token) error {
	t.Helper()
	return fences.Claim(context.WithoutCancel(t.Context()), s.Tx, stock, token)
}

func (s *session) read(t *testing.T) int64 {
	t.Helper()
	var n int64
	must(t, s.QueryRowContext(t.Context(), available).Scan(&n))
	return n
}

func (s *session) write(t *testing.T, n int64) {
	t.Helper()
	_, err := s.ExecContext(t.Context(), "UPDATE product_stock SET available = $1 WHERE product_id = 42", n)
	must(t, err)
}

func TestClaimRejectsStaleToken(t *testing.T) {
	db := database(t, schema)
	for _, level := range levels {
		t.Run(level.String(), func(t *testing.T) {
			resetStock(t, db, 0)
			for _, step := range []struct {
				token fence.Token
				want  error
				last  int64
			}{
				{41, nil, 41},
				{42, nil, 42},
				{41, fence.ErrStale, 42},
				{42, nil, 42}, // the same lease, in its next transaction
				{1_800_000_000_000_000, nil, 1_800_000_000_000_000},
				{1<<53 - 1, nil, 1<<53 - 1},
				{1<<53 - 2, fence.ErrStale, 1<<53 - 1},
			} {
				tx := begin(t, db, level)
				wantErr(t, step.token.String(), tx.claim(t, step.token), step.want)
				must(t, tx.Commit())
				if got := queryInt(t, db, last); got != step.last {
					t.Errorf("after claiming %s, stored fencing token = %d, want %d", step.token, got, step.last)
				}
			}
			tx := begin(t, db, level)
			wantErr(t, "token 1 on another resource", fences.Claim(t.Context(), tx.Tx, "stock:43", 1), nil)
		})
	}
}

// When two open transactions claim a resource, the second blocks. Its result
// depends on whether the first commits or rolls back.
func TestConcurrentClaimsAreSerialized(t *testing.T) {
	db := database(t, schema)
	for _, resource := range []struct {
		name string
		seen fence.Token
	}{
		{"unclaimed resource", 0},
		{"resource at token 40", 40},
	} {
		for _, c := range []struct {
			name          string
			first, second fence.Token
			commit        bool
			want          error
		}{
			{"older token first", 41, 42, true, nil},
			{"newer token first", 42, 41, true, fence.ErrStale},
			{"newer token first and rolled back", 42, 41, false, nil},
			{"same token twice", 42, 42, true, nil},
		} {
			for _, level := range levels {
				t.Run(resource.name+"/"+c.name+"/"+level.String(), func(t *testing.T) {
					resetStock(t, db, resource.seen)
					one, two := begin(t, db, level), begin(t, db, level)
					must(t, one.claim(t, c.first))
					one.write(t, one.read(t)-1)
					err := two.whileWaiting(t, func() error { return two.claim(t, c.second) }, func() {
						if c.commit {
							must(t, one.Commit())
						} else {
							must(t, one.Rollback())
						}
					})
					if c.commit && level != levels[0] {
						if sqlState(err) != serialization {
							t.Errorf("second: %v, want SQLSTATE %s", err, serialization)
						}
						must(t, two.Rollback())
						two = begin(t, db, level)
						err = two.claim(t, c.second)
					}
					wantErr(t, "second", err, c.want)
					if err != nil {
						return
					}
					two.write(t, two.read(t)-1)
					must(t, two.Commit())
					want := int64(8)
					if !c.commit {
						want = 9
					}
					if got := queryInt(t, db, available); got != want {
						t.Errorf("available = %d, want %d: the second transaction read a stale value", got, want)
					}
				})
			}
		}
	}
}

// A stale holder (token 41) runs during the transaction of the current holder
// (token 42).
func TestClaimBeforeFirstReadPreventsLostUpdate(t *testing.T) {
	db := database(t, schema)
	t.Run("claim at the first write", func(t *testing.T) {
		for _, level := range levels {
			t.Run(level.String(), func(t *testing.T) {
				resetStock(t, db, 40)
				late, rightful := begin(t, db, level), begin(t, db, level)

				seen := rightful.read(t)
				seenLate := late.read(t)
				must(t, late.claim(t, 41)) // accepted because token 42 has not been claimed yet
				late.write(t, seenLate-1)
				must(t, late.Commit())
				err := rightful.claim(t, 42)

				if level != levels[0] {
					if sqlState(err) != serialization {
						t.Errorf("42: %v, want SQLSTATE %s", err, serialization)
					}
					return
				}
				must(t, err)
				rightful.write(t, seen-1)
				must(t, rightful.Commit())
				if got := queryInt(t, db, available); got != 9 {
					t.Errorf("available = %d, want 9: claiming after the read should lose one of the two updates", got)
				}
			})
		}
	})

	t.Run("claim before the first read", func(t *testing.T) {
		for _, level := range levels {
			t.Run(level.String(), func(t *testing.T) {
				resetStock(t, db, 40)
				late, rightful := begin(t, db, level), begin(t, db, level)

				must(t, rightful.claim(t, 42))
				err := late.whileWaiting(t, func() error { return late.claim(t, 41) }, func() {
					rightful.write(t, rightful.read(t)-1)
					must(t, rightful.Commit())
				})
				if level != levels[0] {
					if sqlState(err) != serialization {
						t.Errorf("41: %v, want SQLSTATE %s", err, serialization)
					}
					must(t, late.Rollback())
					err = begin(t, db, level).claim(t, 41)
				}
				wantErr(t, "41", err, fence.ErrStale)
				if got := queryInt(t, db, available); got != 9 {
					t.Errorf("available = %d, want 9 after one sale", got)
				}
			})
		}
	})
}

func TestCanceledClaimHasNoEffect(t *testing.T) {
	db := database(t, schema)
	resetStock(t, db, 40)
	one, two := begin(t, db, levels[0]), begin(t, db, levels[0])
	must(t, one.claim(t, 41))
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	err := two.whileWaiting(t, func() error { return fences.Claim(ctx, two.Tx, stock, 42) }, cancel)
	wantErr(t, "42", err, context.Canceled)
	two.Rollback()
	must(t, one.Commit())
	if got := queryInt(t, db, last); got != 41 {
		t.Errorf("stored fencing token = %d, want 41", got)
	}
}

// A holder that stalls in its transaction blocks other claims until the
// database terminates its session.
func TestIdleTransactionTimeoutUnblocksClaim(t *testing.T) {
	db := database(t, schema)
	resetStock(t, db, 40)
	paused, next := begin(t, db, levels[0]), begin(t, db, levels[0])
	must(t, paused.claim(t, 41))
	paused.write(t, paused.read(t)-1)
	err := next.whileWaiting(t, func() error { return next.claim(t, 42) }, func() {
		_, err := paused.ExecContext(t.Context(), "SET idle_in_transaction_session_timeout = '1ms'")
		must(t, err)
	})
	wantErr(t, "42", err, nil)
	if got := next.read(t); got != 10 {
		t.Errorf("the new holder read %d, want 10", got)
	}
	must(t, next.Commit())
	if err := paused.Commit(); err == nil {
		t.Error("the paused holder committed")
	}
	if got := queryInt(t, db, available); got != 10 {
		t.Errorf("available = %d, want 10", got)
	}
}

func TestClaimReturnsDatabaseAndValidationErrors(t *testing.T) {
	db := database(t, schema)
	err := fence.Table("elsewhere.fence").Claim(t.Context(), begin(t, db, levels[0]).Tx, stock, 42)
	if sqlState(err) != "42P01" || errors.Is(err, fence.ErrStale) {
		t.Errorf("missing table: got %v, want SQLSTATE 42P01", err)
	}
	for _, name := range []fence.Table{`fence"`, "a.b.c", "fence; DROP TABLE fence"} {
		if err := name.Claim(t.Context(), begin(t, db, levels[0]).Tx, stock, 42); err == nil || sqlState(err) != "" {
			t.Errorf("table %q: got %v, want a client-side validation error", name, err)
		}
	}
	for _, token := range []fence.Token{-1, 0, 1 << 53} {
		if err := fences.Claim(t.Context(), begin(t, db, levels[0]).Tx, stock, token); err == nil || errors.Is(err, fence.ErrStale) {
			t.Errorf("fencing token %s: got %v, want a validation error", token, err)
		}
	}
}

func TestClaimSupportsCustomTableName(t *testing.T) {
	db := database(t, `
		DROP SCHEMA IF EXISTS "Shop" CASCADE;
		CREATE SCHEMA "Shop";
		CREATE TABLE "Shop"."order" (resource text PRIMARY KEY, last bigint NOT NULL)
	`)
	const fences fence.Table = "Shop.order"
	tx := begin(t, db, levels[0])
	wantErr(t, "42", fences.Claim(t.Context(), tx.Tx, stock, 42), nil)
	wantErr(t, "41", fences.Claim(t.Context(), tx.Tx, stock, 41), fence.ErrStale)
	must(t, tx.Commit())
	if got := queryInt(t, db, `SELECT last FROM "Shop"."order"`); got != 42 {
		t.Errorf("stored fencing token = %d, want 42", got)
	}
}
