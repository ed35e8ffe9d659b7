package databases

import (
	"context"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/idempotency/memstore"
	"github.com/quorumlock/quorumlock/idempotency/pgstore"
)

func TestGuardForOtherDriverOrdersTwice(t *testing.T) {
	s := newPgxShop(t)
	s.checkOrdersTwice(sqlRepository(s).placeOrder)

	s = newPgxShop(t)
	s.guard = must(pgstore.NewTxGuard(t.Context(), s.db, pgstore.TxConfig{}))
	s.checkOrdersTwice(pgxRepository(s).placeOrder)
}

func TestGuardDoesNotRollBackUnlistedMethods(t *testing.T) {
	s := newShop(t)
	for _, method := range []string{"PUT", "DELETE"} {
		if got := s.send(method, "order", thenFail(sqlRepository(s).placeOrder)); got.status != 500 {
			t.Errorf("%s: got %+v, want status 500", method, got)
		}
	}
	s.checkRows(2, "orders")
}

func TestGuardOnMemstoreHasNoTransaction(t *testing.T) {
	s := newShop(t)
	s.guard = must(idempotency.New(memstore.New(nil), idempotency.Config{}))
	got := s.post("direct", func(ctx context.Context) error {
		_, err := pgstore.Tx(ctx).ExecContext(ctx, insertOrder)
		return err
	}, 0)
	if !strings.Contains(got.body, "nil pointer dereference") {
		t.Errorf("got %q, want a panic", got.body)
	}
	s.postLateFailure("recipe", sqlRepository(s).placeOrder)
	s.checkRows(1, "orders")
}
