package redisstore_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/idempotency/redisstore"
)

// unrenewed is a Config whose executions end before their first renewal.
var unrenewed = idempotency.Config{Lease: time.Hour}

func TestLateSuccessResolvesUnknownRecord(t *testing.T) {
	client := dial(t, serve(t).Addr())
	g := guard(t, redisstore.New(client, redisstore.Config{}), unrenewed)
	_, info, err := g.Do(t.Context(), asked, func(ctx context.Context, ex *idempotency.Execution) (idempotency.Result, error) {
		must(t, client.HSet(t.Context(), "idem:"+order.String(), "lu", 0).Err()) // elapse would also move the start
		if _, _, err := g.Do(t.Context(), asked, answers(nil, "again")); !errors.Is(err, idempotency.ErrUnknown) {
			t.Errorf("retry during the pause: got %v, want ErrUnknown", err)
		}
		return answers(nil, "o1001")(ctx, ex)
	})
	if err != nil || !info.Stored {
		t.Errorf("%+v, %v", info, err)
	}
	if r, info, err := g.Do(t.Context(), asked, answers(nil, "again")); err != nil || !info.Replayed || string(r.Response) != "o1001" {
		t.Errorf("retry: %q, %+v, %v", r.Response, info, err)
	}
}

// While an execution is paused, its record is lost, and a different request with its key fails.
func TestLateSuccessDoesNotAnswerAnotherRequest(t *testing.T) {
	client := dial(t, serve(t).Addr())
	g := guard(t, redisstore.New(client, redisstore.Config{}), unrenewed)
	other := idempotency.Request{Key: order, Fingerprint: "v1:y"}
	fail := func(context.Context, *idempotency.Execution) (idempotency.Result, error) {
		return idempotency.Result{}, errors.New("500")
	}
	_, info, err := g.Do(t.Context(), asked, func(ctx context.Context, ex *idempotency.Execution) (idempotency.Result, error) {
		must(t, forget(client)(t.Context(), order))
		g.Do(t.Context(), other, fail)
		return answers(nil, "o1001")(ctx, ex)
	})
	if err != nil || !errors.Is(info.StoreErr, idempotency.ErrLeaseLost) {
		t.Errorf("%+v, %v", info, err)
	}
	if r, _, err := g.Do(t.Context(), other, fail); !errors.Is(err, idempotency.ErrUnknown) {
		t.Errorf("the other request's retry: got %q, %v, want ErrUnknown", r.Response, err)
	}
}
