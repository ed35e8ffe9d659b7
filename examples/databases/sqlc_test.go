package databases

import (
	"context"
	"testing"

	"github.com/quorumlock/quorumlock/examples/databases/shopdb"
)

func TestSQLCJoinsTransaction(t *testing.T) {
	s := newPgxShop(t)
	q := shopdb.New(s.pool)
	s.checkJoins(func(ctx context.Context) error {
		_, err := queriesFor(ctx, q).CreateOrder(ctx, "alice")
		return err
	}, "orders")
}

func TestSQLCCopyJoinsTransaction(t *testing.T) {
	s := newPgxShop(t)
	q := shopdb.New(s.pool)
	s.checkJoins(func(ctx context.Context) error {
		_, err := queriesFor(ctx, q).ImportOrders(ctx, []string{"alice"})
		return err
	}, "orders")
}
