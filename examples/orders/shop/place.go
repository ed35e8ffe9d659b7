package shop

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/quorumlock/quorumlock/fence"
	"github.com/quorumlock/quorumlock/fingerprint"
	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/redlock"
)

// errCommitUnknown indicates that the order's transaction may or may not have committed.
var errCommitUnknown = errors.New("commit outcome unknown")

// create handles POST /orders, behind the middleware that New installs.
func (s *Shop) create(w http.ResponseWriter, r *http.Request) {
	ctx, o, run := r.Context(), *orderOf(r), httpguard.RunOf(r.Context())
	if hasKey(r) {
		o.Key = run.Key.Value
	}
	if run != nil {
		note(ctx, "idempotency", "created", "attempt", run.Attempt)
	}
	answer, err := s.order(ctx, o)
	if err == nil {
		note(ctx, "order", answer.Header.Get("Location"))
		answer.Send(w)
		return
	}
	note(ctx, "placed", "refused", "err", err.Error())
	var p *Problem
	if !errors.As(err, &p) {
		p = NewProblem(http.StatusServiceUnavailable, "database-unavailable", "the database is unavailable; retry with the same Idempotency-Key, if you sent one")
	}
	if errors.Is(err, errCommitUnknown) && !hasKey(r) { // without a key, a retry after payment would create a second order
		p.Detail, p.location = "the order may have been placed; check the Location URL before retrying", answer.Header.Get("Location")
	}
	// Keep the idempotency record if the rejection is final (a retry replays it) or the commit's outcome is
	// unknown (a retry looks for the order). Other failures had no effect, so a retry may execute again.
	if p.name != "sold-out" && p.name != "coupon-used" && !errors.Is(err, errCommitUnknown) {
		run.Means(httpguard.NoEffect)
	}
	p.send(w)
}

// Created returns the 201 response for the order with the given ID. Retries receive the same response.
func Created(id string) httpguard.Response {
	return httpguard.Response{
		Status: http.StatusCreated,
		Header: http.Header{"Content-Type": {"application/json"}, "Location": {"/orders/" + id}},
		Body:   fmt.Appendf(nil, `{"orderId":%q,"status":"CREATED"}`+"\n", id),
	}
}

// order acquires the product's lock and writes the order. If the lease turns out to be stale, for example
// after a process pause, it retries once with a new lease.
func (s *Shop) order(ctx context.Context, o Order) (answer httpguard.Response, err error) {
	for range 2 {
		lease, err := s.lock(ctx, fmt.Sprintf("stock:%d", o.ProductID))
		if err != nil {
			return answer, err
		}
		answer, err = s.write(ctx, o, lease)
		if lease != nil {
			releaseLock(ctx, lease)
		}
		if !errors.Is(err, fence.ErrStale) {
			return answer, err
		}
		note(ctx, "stale", err.Error())
	}
	return answer, NewProblem(http.StatusServiceUnavailable, "busy", "the product's lock was lost twice before the order was saved; retry later")
}

// lock acquires key, waiting up to 2s if it is held. If the nodes are unavailable and NeedRedis is false,
// it returns nil, nil, and the order relies on the database constraints.
func (s *Shop) lock(ctx context.Context, key string) (*redlock.Lease, error) {
	asked := time.Now()
	lease, err := s.Locks.TryAcquire(ctx, key)
	if errors.Is(err, redlock.ErrHeld) {
		wait, cancel := context.WithTimeout(ctx, 2*time.Second)
		defer cancel()
		lease, err = s.Locks.Acquire(wait, key)
	}
	note(ctx, "lock", key, "wait_ms", time.Since(asked).Milliseconds())
	switch {
	case err == nil:
		note(ctx, "token", lease.Token().Digest(), "fence", lease.Fence())
		return lease, nil
	case errors.Is(err, redlock.ErrHeld) || ctx.Err() != nil:
		return nil, NewProblem(http.StatusServiceUnavailable, "busy", "too many concurrent orders for this product; retry later")
	case s.NeedRedis:
		return nil, NewProblem(http.StatusServiceUnavailable, "lock-unavailable", "the lock service is unavailable and no order was placed; retry later")
	}
	note(ctx, "unlocked", err.Error())
	return nil, nil
}

// releaseLock releases lease and logs the outcome. A failed release does not affect a committed order.
func releaseLock(ctx context.Context, lease *redlock.Lease) {
	note(ctx, "left_ms", lease.Remaining().Milliseconds())
	err := lease.Release(ctx)
	lost := errors.Is(err, redlock.ErrLost)
	note(ctx, "lost", lost)
	if err != nil && !lost { // too few nodes replied; the key is deleted later or expires
		note(ctx, "release", "uncertain")
	}
}

// write runs the order's transaction. Once started, it continues even if the lease expires or the client
// disconnects; the fencing token protects against stale writes.
func (s *Shop) write(ctx context.Context, o Order, lease *redlock.Lease) (answer httpguard.Response, err error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second)
	defer cancel()
	tx, err := s.DB.BeginTx(ctx, nil)
	if err != nil {
		return answer, err
	}
	defer tx.Rollback()
	if lease != nil && lease.Remaining() == 0 {
		return answer, fmt.Errorf("%w: lock lost while waiting for the database", fence.ErrStale)
	}
	if answer, err = s.Place(ctx, tx, o, lease.Fence()); err != nil {
		return answer, err
	}
	if run := httpguard.RunOf(ctx); s.CompleteTx != nil && run != nil && !run.Degraded {
		err = s.CompleteTx(ctx, tx, run.Execution, answer.Result())
	}
	if err == nil {
		err = tx.Commit()
	}
	if err != nil {
		err = fmt.Errorf("%w: %w", errCommitUnknown, err)
	}
	return answer, err
}

// Place is the standard [Placer]. It inserts the order before decrementing the stock, so that a retried
// order for the last item finds the original order instead of failing as sold out.
func Place(ctx context.Context, tx *sql.Tx, o Order, token fence.Token) (answer httpguard.Response, err error) {
	id, key := "", sql.NullString{String: o.Key, Valid: o.Key != ""}
	err = tx.QueryRowContext(ctx, Statement("order"),
		o.User, o.ProductID, o.Quantity, o.AddressVersion, o.CouponID, key, o.Print).Scan(&id)
	if errors.Is(err, sql.ErrNoRows) {
		return resolveConflict(ctx, tx, o, key)
	}
	if err == nil {
		err = takeStock(ctx, tx, o, token)
	}
	if err == nil {
		_, err = tx.ExecContext(ctx, Statement("journal"), id, o.ProductID, -o.Quantity)
	}
	note(ctx, "placed", "created")
	return Created(id), err
}

// resolveConflict handles a unique index conflict. It returns the existing order if o is a retry, or else an error.
func resolveConflict(ctx context.Context, tx *sql.Tx, o Order, key sql.NullString) (answer httpguard.Response, err error) {
	var reason, id string
	var print fingerprint.Print
	err = tx.QueryRowContext(ctx, Statement("conflict"), o.User, o.ProductID, key, o.CouponID).Scan(&reason, &id, &print)
	switch {
	case err != nil: // includes ErrNoRows if the conflict has since cleared; the client can retry
	case reason == "coupon":
		err = NewProblem(http.StatusConflict, "coupon-used", "this coupon has already been used")
	case reason == "open":
		p := NewProblem(http.StatusConflict, "order-open", "you already have an unpaid order for this product; send an Idempotency-Key to place another")
		p.location, err = "/orders/"+id, p
	case !print.Equal(o.Print):
		err = NewProblem(http.StatusConflict, "mismatch", "this Idempotency-Key was used for a different order; use a new key")
	}
	note(ctx, "placed", "duplicate")
	answer = Created(id)
	answer.Header.Set("Idempotent-Replayed", "true")
	return answer, err
}

// takeStock decrements the stock with one conditional UPDATE, which is correct even without a lock. If token
// is nonzero, it also rejects stale lock holders. A separate read and write would depend on that check.
func takeStock(ctx context.Context, tx *sql.Tx, o Order, token fence.Token) error {
	const set, condition = "available = available - $2", "available >= $2 AND halted = ''"
	var err error
	if token > 0 {
		stock := fence.Row{Table: "product_stock", Where: "product_id = $1", Args: []any{o.ProductID}}
		err = stock.Update(ctx, tx, token, set, condition, o.Quantity)
	} else {
		err = tx.QueryRowContext(ctx, "UPDATE product_stock SET "+set+" WHERE product_id = $1 AND "+condition+" RETURNING 0",
			o.ProductID, o.Quantity).Scan(new(int))
	}
	if !errors.Is(err, fence.ErrCondition) && !errors.Is(err, fence.ErrNoRow) && !errors.Is(err, sql.ErrNoRows) {
		return err
	}
	var halted string
	const why = "SELECT coalesce((SELECT halted FROM product_stock WHERE product_id = $1), 'none')"
	if err := tx.QueryRowContext(ctx, why, o.ProductID).Scan(&halted); err != nil {
		return err
	}
	switch halted {
	case "":
		return NewProblem(http.StatusConflict, "sold-out", "not enough stock for quantity %d", o.Quantity)
	case "none":
		return NewProblem(http.StatusNotFound, "no-such-product", "product %d does not exist", o.ProductID)
	}
	return NewProblem(http.StatusServiceUnavailable, "product-halted", "sales of this product are suspended for an inventory check; retry later")
}

// reconcile determines whether an interrupted request placed its order. Reporting DidNotHappen is safe even
// if the order commits later: the retry then hits the unique constraint and returns that order.
func (s *Shop) reconcile(ctx context.Context, r idempotency.Record) (idempotency.Verdict, error) {
	var id string
	var print fingerprint.Print
	err := s.DB.QueryRowContext(ctx, Statement("happened"), r.Key.Principal, r.Key.Value).Scan(&id, &print)
	if errors.Is(err, sql.ErrNoRows) || err == nil && !print.Equal(r.Fingerprint) {
		return idempotency.DidNotHappen(), nil
	}
	return idempotency.Happened(Created(id).Result()), err // a non-nil error leaves the outcome unknown
}
