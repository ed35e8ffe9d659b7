package idempotency_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/internal/harness/bubble"
)

// Errors include the retry delay. Neither errors nor Execution.String reveal
// the key.
func TestErrorsAndExecutionsOmitKey(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		g := guard(t, memory(), idempotency.Config{})
		var seen []string
		g.Do(t.Context(), asked, func(ctx context.Context, ex *idempotency.Execution) (idempotency.Result, error) {
			seen = append(seen, fmt.Sprint(ex))
			time.Sleep(2 * time.Second)
			_, _, err := g.Do(ctx, asked, nil)
			seen = append(seen, err.Error())
			return idempotency.Result{}, errors.New("500")
		})
		_, _, err := g.Do(t.Context(), asked, nil)
		seen = append(seen, err.Error())
		want := []string{
			"orders " + order.Digest() + " attempt 1",
			"idempotency: operation in progress: attempt 1, first claimed 2s ago; retry in 2s",
			"idempotency: outcome of an earlier attempt is unknown: attempt 1: the run failed: 500; retry in 30s",
		}
		if fmt.Sprint(seen) != fmt.Sprint(want) {
			t.Errorf("%q\nwant %q", seen, want)
		}
		if all := strings.Join(seen, " "); strings.Contains(all, order.Value) || strings.Contains(all, order.Principal) {
			t.Errorf("output reveals the key: %q", seen)
		}
	})
}

// A NoEffect error from a nested Do must not free the outer key.
func TestNoEffectDoesNotApplyToOuterExecution(t *testing.T) {
	payments, orders := guard(t, memory(), idempotency.Config{}), guard(t, memory(), idempotency.Config{})
	expired := errors.New("the card has expired")
	var paid, ordered counter
	order := func(ctx context.Context, _ *idempotency.Execution) (idempotency.Result, error) {
		ordered.n.Add(1) // the outer operation takes effect
		_, _, err := payments.Do(ctx, asked, paid.failing(idempotency.NoEffect(expired)))
		return idempotency.Result{}, err
	}
	if _, _, err := orders.Do(t.Context(), asked, order); !errors.Is(err, expired) {
		t.Errorf("got %v, want the payment error", err)
	}
	if _, _, err := orders.Do(t.Context(), asked, order); !errors.Is(err, idempotency.ErrUnknown) || ordered.runs() != 1 {
		t.Errorf("got %d orders and %v, want 1 and ErrUnknown", ordered.runs(), err)
	}
	payments.Do(t.Context(), asked, paid.failing(expired))
	if paid.runs() != 2 {
		t.Errorf("got %d payment attempts, want 2", paid.runs())
	}
}
