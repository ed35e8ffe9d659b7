package postgres

import (
	"context"
	"database/sql"
	"errors"
	"testing"

	"github.com/quorumlock/quorumlock/fence"
)

var stockRow = fence.Row{Table: "product_stock", Where: "product_id = $1", Args: []any{42}}

// take uses Row.Update to subtract n from the stock if at least n units are
// available.
func (s *session) take(t *testing.T, token fence.Token, n int) error {
	t.Helper()
	return stockRow.Update(context.WithoutCancel(t.Context()), s.Tx, token,
		"available = available - $2", "available >= $2", n)
}

// wantRow checks the committed stock and fencing token of product 42.
func wantRow(t *testing.T, db *sql.DB, available, lastFence int64) {
	t.Helper()
	var a, f int64
	must(t, db.QueryRowContext(t.Context(), "SELECT available, last_fence FROM product_stock WHERE product_id = 42").Scan(&a, &f))
	if a != available || f != lastFence {
		t.Errorf("available, last_fence = %d, %d; want %d, %d", a, f, available, lastFence)
	}
}

// takeByHand subtracts n from the stock with a custom UPDATE, and calls
// Row.Refusal if no row matched.
func takeByHand(t *testing.T, s *session, token fence.Token, n int) error {
	t.Helper()
	var left int64
	var by fence.Token
	err := s.QueryRowContext(t.Context(), `
		UPDATE product_stock SET available = available - $3, last_fence = $1
		WHERE product_id = $2 AND available >= $3 AND last_fence < $1
		RETURNING available, last_fence`, token, 42, n).Scan(&left, &by)
	if errors.Is(err, sql.ErrNoRows) {
		return stockRow.Refusal(t.Context(), s.Tx, token)
	}
	if err == nil && by != token {
		t.Errorf("update with token %s stored token %s", token, by)
	}
	return err
}

func TestRowReportsRejectionReason(t *testing.T) {
	db := database(t, schema)
	for _, form := range []struct {
		name string
		take func(*testing.T, *session, fence.Token, int) error
	}{
		{"Update", func(t *testing.T, s *session, token fence.Token, n int) error { return s.take(t, token, n) }},
		{"custom SQL", takeByHand},
	} {
		t.Run(form.name, func(t *testing.T) {
			resetStock(t, db, 40)
			for _, step := range []struct {
				token     fence.Token
				n         int
				want      error
				available int64
				lastFence int64
			}{
				{42, 1, nil, 9, 42}, // the holder of token 41 is paused
				{41, 1, fence.ErrStale, 9, 42},
				{42, 1, fence.ErrStale, 9, 42}, // only one write per token
				{43, 10, fence.ErrCondition, 9, 42},
				{41, 10, fence.ErrStale, 9, 42}, // ErrStale takes precedence over ErrCondition
				{43, 9, nil, 0, 43},
				{44, 1, fence.ErrCondition, 0, 43},
				{1<<53 - 1, 0, nil, 0, 1<<53 - 1},
				{1<<53 - 2, 0, fence.ErrStale, 0, 1<<53 - 1},
			} {
				tx := begin(t, db, levels[0])
				err := form.take(t, tx, step.token, step.n)
				wantErr(t, step.token.String(), err, step.want)
				for _, other := range []error{fence.ErrStale, fence.ErrCondition, fence.ErrNoRow} {
					if other != step.want && errors.Is(err, other) {
						t.Errorf("token %s: error %v matches an unexpected sentinel", step.token, err)
					}
				}
				must(t, tx.Commit())
				wantRow(t, db, step.available, step.lastFence)
			}
			_, err := db.ExecContext(t.Context(), "DELETE FROM product_stock")
			must(t, err)
			wantErr(t, "no row", form.take(t, begin(t, db, levels[0]), 1<<53-1, 1), fence.ErrNoRow)
		})
	}
}

// When two transactions update a row, the second blocks and is then evaluated
// against the outcome of the first.
func TestConcurrentRowUpdatesAreSerialized(t *testing.T) {
	db := database(t, schema)
	for _, c := range []struct {
		name                 string
		first, second        fence.Token
		firstTakes           int
		commit               bool
		want                 error
		available, lastFence int64
	}{
		{"older token first", 41, 42, 1, true, nil, 8, 42},
		{"newer token first", 42, 41, 1, true, fence.ErrStale, 9, 42},
		{"newer token first and rolled back", 42, 41, 1, false, nil, 9, 41},
		{"older token exhausts stock", 41, 42, 10, true, fence.ErrCondition, 0, 41},
		{"newer token exhausts stock", 42, 41, 10, true, fence.ErrStale, 0, 42},
		{"same token twice", 42, 42, 1, true, fence.ErrStale, 9, 42},
	} {
		for _, level := range levels {
			t.Run(c.name+"/"+level.String(), func(t *testing.T) {
				resetStock(t, db, 40)
				one, two := begin(t, db, level), begin(t, db, level)
				must(t, one.take(t, c.first, c.firstTakes))
				err := two.whileWaiting(t, func() error { return two.take(t, c.second, 1) }, func() {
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
					err = two.take(t, c.second, 1)
				}
				wantErr(t, "second", err, c.want)
				must(t, two.Commit())
				wantRow(t, db, c.available, c.lastFence)
			})
		}
	}
}

// Above READ COMMITTED, commits after the transaction's snapshot do not affect
// the reason for a rejection.
func TestRejectionReasonUsesTransactionSnapshot(t *testing.T) {
	db := database(t, schema)
	for _, level := range levels {
		t.Run(level.String(), func(t *testing.T) {
			resetStock(t, db, 40)
			old := begin(t, db, level)
			old.read(t)
			next := begin(t, db, levels[0])
			must(t, next.take(t, 42, 1))
			must(t, next.Commit())

			want := fence.ErrStale // takes precedence over ErrCondition
			if level != levels[0] {
				want = fence.ErrCondition // token 42 is not visible in the snapshot, and 11 exceeds the stock
			}
			wantErr(t, "41", old.take(t, 41, 11), want)
			must(t, old.Rollback())
			wantRow(t, db, 9, 42)
		})
	}
}

func TestRefusalReturnsErrConditionAfterConcurrentInsert(t *testing.T) {
	db := database(t, schema)
	tx := begin(t, db, levels[0])
	result, err := tx.ExecContext(t.Context(), "UPDATE product_stock SET last_fence = 42 WHERE product_id = 42 AND last_fence < 42")
	must(t, err)
	if n, err := result.RowsAffected(); n != 0 || err != nil {
		t.Fatal(n, err)
	}
	_, err = db.ExecContext(t.Context(), "INSERT INTO product_stock VALUES (42, 10)") // another session
	must(t, err)
	wantErr(t, "42", stockRow.Refusal(t.Context(), tx.Tx, 42), fence.ErrCondition)
}

func TestRowReturnsDatabaseAndValidationErrors(t *testing.T) {
	db := database(t, schema+`;
		CREATE TABLE "Odd" (id bigint, fence bigint, small integer NOT NULL DEFAULT 0);
		INSERT INTO "Odd" VALUES (1, NULL, 0), (2, 0, 0), (2, 0, 0)`)
	resetStock(t, db, 40)
	odd := func(id int, column string) fence.Row {
		return fence.Row{Table: "Odd", Where: "id = $1", Args: []any{id}, Fence: column}
	}
	const token fence.Token = 1_800_000_000_000_000
	for _, c := range []struct {
		name      string
		row       fence.Row
		token     fence.Token
		set       string
		condition string
		state     string // expected SQLSTATE, or empty for a client-side error
	}{
		{"CHECK violation", stockRow, token, "available = -1", "", "23514"},
		{"no such table", fence.Row{Table: "nothing", Where: "TRUE"}, token, "x = 1", "", "42P01"},
		{"no such column", fence.Row{Table: "product_stock", Where: "TRUE", Fence: "nothing"}, token, "available = 1", "", "42703"},
		{"syntax error", stockRow, token, "available", "", "42601"},
		{"NULL fencing token", odd(1, "fence"), token, "id = id", "", ""},
		{"two rows", odd(2, "fence"), token, "id = id", "", ""},
		{"column too narrow", odd(2, "small"), token, "id = id", "", ""},
		{"quote in column name", odd(2, `fence" = 1; --`), token, "id = id", "", ""},
		{"quote in table name", fence.Row{Table: `a"b`, Where: "TRUE"}, token, "id = id", "", ""},
		{"zero token", stockRow, 0, "available = 1", "", ""},
		{"token too large", stockRow, 1 << 53, "available = 1", "", ""},
	} {
		tx := begin(t, db, levels[0])
		err := c.row.Update(t.Context(), tx.Tx, c.token, c.set, c.condition)
		if err == nil || sqlState(err) != c.state || errors.Is(err, fence.ErrStale) || errors.Is(err, fence.ErrCondition) || errors.Is(err, fence.ErrNoRow) {
			t.Errorf("%s: %v (SQLSTATE %q, want %q)", c.name, err, sqlState(err), c.state)
		}
		must(t, tx.Rollback())
	}
	wantRow(t, db, 10, 40)
}

func TestOrConditionDoesNotBypassTokenCheck(t *testing.T) {
	db := database(t, schema)
	resetStock(t, db, 40)
	tx := begin(t, db, levels[0])
	either := fence.Row{Table: "product_stock", Where: "product_id = $1 OR product_id = $1", Args: []any{42}}
	wantErr(t, "39", either.Update(t.Context(), tx.Tx, 39, "available = 0", "TRUE OR FALSE"), fence.ErrStale)
	wantErr(t, "41", either.Update(t.Context(), tx.Tx, 41, "available = 0", ""), nil)
}
