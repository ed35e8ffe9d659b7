package databases

import (
	"context"
	"errors"
	"testing"

	"github.com/jmoiron/sqlx"
	"github.com/jmoiron/sqlx/reflectx"

	"github.com/quorumlock/quorumlock/idempotency/pgstore"
)

const insertNamed = "INSERT INTO orders (customer) VALUES (:customer)"

func TestSQLXJoinsTransaction(t *testing.T) {
	s := newShop(t)
	db := sqlx.NewDb(s.db, "pgx")
	db.Mapper = reflectx.NewMapper("json") // the recipe must keep a service's own mapper
	type row struct {
		Buyer string `json:"customer"`
	}
	s.checkJoins(func(ctx context.Context) error {
		if _, err := namedExec(ctx, db, insertNamed, row{"alice"}); err != nil {
			return err
		}
		query, args, err := sqlx.In("SELECT customer FROM orders WHERE customer IN (?)", []string{"alice", "bob"})
		if err != nil {
			return err
		}
		query = db.Rebind(query)
		q := sqlxFor(ctx, db)
		return errors.Join(q.GetContext(ctx, new(row), query, args...), q.SelectContext(ctx, new([]row), query, args...))
	}, "orders")
}

func TestSQLXTransactionWritesWrongPlaceholders(t *testing.T) {
	s := newShop(t)
	db := sqlx.NewDb(s.db, "pgx")
	s.post("order", func(ctx context.Context) error {
		tx := sqlxFor(ctx, db).(*sqlx.Tx)
		arg := map[string]any{"customer": "alice"}
		if got, _, err := tx.BindNamed(":customer", arg); got != "?" {
			t.Errorf("BindNamed returned %q, %v; want ?", got, err)
		}
		if got := tx.Rebind("?"); got != "?" {
			t.Errorf("Rebind returned %q, want ?", got)
		}
		_, err := tx.NamedExec(insertNamed, arg)
		if sqlState(err) != "42601" {
			t.Errorf("NamedExec returned %v, want a syntax error", err)
		}
		return err
	}, 500)
}

func TestSQLXTransactionNeedsItsOwnUnsafe(t *testing.T) {
	s := newShop(t)
	db := sqlx.NewDb(s.db, "pgx").Unsafe()
	const query = "SELECT 1 AS id, 2 AS unknown"
	var row struct{ ID int }
	read := func(ctx context.Context) error { return sqlxFor(ctx, db).GetContext(ctx, &row, query) }
	s.unguarded().post("order", read, 201)
	s.post("order", read, 500)
	s.post("order", func(ctx context.Context) error {
		tx := &sqlx.Tx{Tx: pgstore.Tx(ctx), Mapper: db.Mapper}
		return tx.Unsafe().GetContext(ctx, &row, query)
	}, 201)
}
