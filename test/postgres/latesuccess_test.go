package postgres

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/idempotency"
)

func TestLateSuccessResolvesUnknownRecord(t *testing.T) {
	db, s := newStore(t, "")
	g := guard(t, s, idempotency.Config{Lease: time.Hour, StoreTimeout: time.Minute})
	var runs atomic.Int32
	_, info, err := g.Do(t.Context(), orderRequest, func(ctx context.Context, ex *idempotency.Execution) (idempotency.Result, error) {
		must(t, execute(t, db, "UPDATE idempotency_record SET lease_until = started_at")) // elapse would also move the start
		if _, _, err := g.Do(t.Context(), orderRequest, respondWith(&runs, "again")); !errors.Is(err, idempotency.ErrUnknown) {
			t.Errorf("retry during the pause: got %v, want ErrUnknown", err)
		}
		return respondWith(&runs, "o1001")(ctx, ex)
	})
	if err != nil || !info.Stored {
		t.Errorf("%+v, %v", info, err)
	}
	r, info, err := g.Do(t.Context(), orderRequest, respondWith(&runs, "again"))
	if err != nil || string(r.Response) != "o1001" || runs.Load() != 1 {
		t.Errorf("retry: %q, %+v, %v, after %d runs", r.Response, info, err, runs.Load())
	}
}
