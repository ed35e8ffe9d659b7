package idempotency_test

import (
	"context"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/internal/harness/bubble"
)

// A slowDeleter is a store whose deletions take a time that is proportional to their limit.
type slowDeleter struct {
	idempotency.Store
	perRecord time.Duration
	limit     int // of the last call of DeleteExpired that finished in time
}

func (s *slowDeleter) DeleteExpired(ctx context.Context, limit int) (int, error) {
	select {
	case <-ctx.Done():
		return 0, errCut // like lib/pq, it does not return the context's error
	case <-time.After(time.Duration(limit) * s.perRecord):
		s.limit = limit
		return 0, nil
	}
}

// A StoreTimeout that suits one record must not prevent the deletion of a batch.
func TestGuardDeletesExpiredRecordsInBackgroundEveryMinute(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := &slowDeleter{Store: memory()}
		g := guard(t, s, idempotency.Config{StoreTimeout: 100 * time.Millisecond})
		const quick, slow, hung = time.Millisecond, 15 * time.Millisecond, time.Hour
		for i, c := range []struct {
			idle, perRecord time.Duration
			want            int
		}{
			{0, quick, 1000}, {50 * time.Second, quick, 0}, {11 * time.Second, quick, 1000},
			{time.Hour, slow, 0}, {time.Hour, slow, 100}, {time.Hour, quick, 200},
			{time.Hour, hung, 0}, {time.Hour, hung, 0}, {time.Hour, hung, 0}, {time.Hour, quick, 1},
		} {
			s.perRecord, s.limit = c.perRecord, 0
			time.Sleep(c.idle)
			begun := time.Now()
			if _, _, err := g.Do(t.Context(), asked, new(counter).answering("o1001", 0)); err != nil {
				t.Fatal(err)
			}
			if took := time.Since(begun); took > 0 {
				t.Errorf("Do took %v, want it not to wait", took)
			}
			if err := g.Wait(t.Context()); err != nil {
				t.Fatal(err)
			}
			if took := time.Since(begun); s.limit != c.want || took > 2*time.Second {
				t.Errorf("pass %d finished a batch of %d after %v, want %d within 2s", i, s.limit, took, c.want)
			}
		}
	})
}
