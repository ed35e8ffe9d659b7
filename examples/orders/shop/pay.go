package shop

import (
	"context"
	"database/sql"
	"errors"
	"net/http"
	"time"
)

// A Partner charges an amount through the payment provider, at most once per id unless AskOnce is set, and
// returns the transaction ID. Any error other than [ErrRefused] means that the outcome is unknown.
type Partner func(ctx context.Context, id string, cents int64) (transaction string, err error)

// ErrRefused indicates that the provider permanently declined a payment and charged nothing.
var ErrRefused = errors.New("payment refused")

// Move runs the state transition in the file edge+".sql" and reports whether it took effect. It is safe to
// repeat, because a row changes state only if it is in the state that the transition starts from.
func (s *Shop) Move(ctx context.Context, edge string, args ...any) (moved bool, err error) {
	result, err := s.DB.ExecContext(ctx, Statement(edge), args...)
	if err != nil {
		return false, err
	}
	n, err := result.RowsAffected()
	return n == 1, err
}

// payNext processes the payment of the next due order. No transaction is open during the call to the
// provider. After a timeout or crash, the order becomes due again when its lease expires, and the payment
// is retried with the same ID unless AskOnce is set.
func (s *Shop) payNext(ctx context.Context) error {
	var id, status string
	var cents int64
	err := s.DB.QueryRowContext(ctx, Statement("due"), s.Lease.Seconds()).Scan(&id, &status, &cents)
	moved := err == nil
	if moved && status == "CREATED" {
		moved, err = s.Move(ctx, "paying", id)
	}
	if !moved {
		return err // nil if the user canceled the order first
	}
	transaction, err := "", errors.New("order "+id+": payment outcome unknown, and the provider cannot deduplicate a retry")
	if status == "CREATED" || !s.AskOnce {
		transaction, err = s.Pay(ctx, id+":pay", cents)
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	switch {
	case err == nil:
		_, err = s.Move(ctx, "paid", id, "PAYING", transaction)
	case errors.Is(err, ErrRefused):
		_, err = s.Move(ctx, "cancelled", id, "PAYING", "")
	case s.AskOnce:
		s.Move(ctx, "unclear", id) // if this fails, the next worker marks the order UNCLEAR
	}
	return err
}

// cancel cancels an order unless its payment has started. It is idempotent.
func (s *Shop) cancel(w http.ResponseWriter, r *http.Request) {
	status, id := "", r.PathValue("id")
	_, err := s.Move(r.Context(), "cancelled", id, "CREATED", orderOf(r).User)
	if err == nil {
		err = s.DB.QueryRowContext(r.Context(), "SELECT status FROM orders WHERE order_id = $1 AND user_id = $2", id, orderOf(r).User).Scan(&status)
	}
	switch {
	case err == nil && status != "CANCELLED":
		NewProblem(http.StatusConflict, "too-late", "cannot cancel an order with status %s", status).send(w)
	case err == nil || errors.Is(err, sql.ErrNoRows) || !isText(id, 64):
		s.show("order-now", notFound)(w, r)
	default:
		NewProblem(http.StatusServiceUnavailable, "database-unavailable", "the database is unavailable; retry later").send(w)
	}
}
