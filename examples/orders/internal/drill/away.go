package drill

import (
	"context"
	"database/sql"
	"net/http"
	"time"

	"github.com/quorumlock/quorumlock/examples/orders/shop"
	"github.com/quorumlock/quorumlock/fence"
	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/redlock"
)

// This file contains the replacements for disabled layers.

// open replaces the locker of the double-submit guard and admits every request.
type open struct{}

func (o open) WithTTL(time.Duration) (httpguard.Locker, error)             { return o, nil }
func (o open) TryAcquire(context.Context, string) (httpguard.Lease, error) { return o, nil }
func (open) Remaining(context.Context, string) time.Duration               { return 0 }
func (open) KeepAlive()                                                    {}
func (open) Release(context.Context) error                                 { return nil }

// forgetful is an idempotency store that treats every key as new.
type forgetful struct{}

func (forgetful) Claim(_ context.Context, r idempotency.ClaimRequest) (idempotency.Claim, error) {
	return idempotency.Claim{
		Outcome: idempotency.Created, Left: r.Lease,
		Record: idempotency.Record{Key: r.Key, State: idempotency.StateInProgress, Attempt: 1},
	}, nil
}
func (forgetful) Renew(context.Context, idempotency.RenewRequest) error { return nil }
func (forgetful) Complete(context.Context, idempotency.CompleteRequest) (idempotency.Completion, error) {
	return idempotency.Stored, nil
}
func (forgetful) MarkUnknown(context.Context, idempotency.UnknownRequest) error { return nil }
func (forgetful) Abandon(context.Context, idempotency.AbandonRequest) error     { return nil }
func (forgetful) Get(context.Context, idempotency.Key) (idempotency.Record, error) {
	return idempotency.Record{}, idempotency.ErrNotFound
}

// noLock is a locker that always succeeds without acquiring a lease.
type noLock struct{}

func (noLock) TryAcquire(context.Context, string) (*redlock.Lease, error) { return nil, nil }
func (noLock) Acquire(context.Context, string) (*redlock.Lease, error)    { return nil, nil }

// unconstrained drops the constraints that prevent duplicates and overselling.
const unconstrained = `
	ALTER TABLE orders DROP CONSTRAINT orders_user_idempotency_unique;
	ALTER TABLE product_stock DROP CONSTRAINT stock_not_negative;
	DROP INDEX orders_one_open, orders_coupon_once;`

// naive places an order with a read-modify-write of the stock.
func naive(ctx context.Context, tx *sql.Tx, o shop.Order, token fence.Token) (response httpguard.Response, err error) {
	var available int
	err = tx.QueryRowContext(ctx, "SELECT available FROM product_stock WHERE product_id = $1", o.ProductID).Scan(&available)
	if err != nil {
		return response, err
	}
	if available < o.Quantity {
		return response, shop.NewProblem(http.StatusConflict, "sold-out", "not enough stock for quantity %d", o.Quantity)
	}
	var id string
	key := sql.NullString{String: o.Key, Valid: o.Key != ""}
	err = tx.QueryRowContext(ctx, shop.Statement("order"),
		o.User, o.ProductID, o.Quantity, o.AddressVersion, o.CouponID, key, o.Print).Scan(&id)
	if err != nil {
		return response, err
	}
	if token > 0 {
		row := fence.Row{Table: "product_stock", Where: "product_id = $1", Args: []any{o.ProductID}}
		err = row.Update(ctx, tx, token, "available = $2", "", available-o.Quantity)
	} else {
		_, err = tx.ExecContext(ctx, "UPDATE product_stock SET available = $2 WHERE product_id = $1", o.ProductID, available-o.Quantity)
	}
	if err == nil {
		_, err = tx.ExecContext(ctx, shop.Statement("journal"), id, o.ProductID, -o.Quantity)
	}
	return shop.Created(id), err
}
