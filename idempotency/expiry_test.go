package idempotency_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/internal/bubble"
)

// A slowDeleter is a store that takes a second to delete its expired records.
type slowDeleter struct {
	idempotency.Store
	passes atomic.Int32 // calls of DeleteExpired that finished in time
}

func (s *slowDeleter) DeleteExpired(ctx context.Context, _ int) (int, error) {
	select {
	case <-ctx.Done():
		return 0, ctx.Err()
	case <-time.After(time.Second):
		s.passes.Add(1)
		return 0, nil
	}
}

// A StoreTimeout that suits one record must not prevent the deletion of a batch.
func TestGuardDeletesExpiredRecordsInBackgroundEveryMinute(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := &slowDeleter{Store: memory()}
		g := guard(t, s, idempotency.Config{StoreTimeout: 100 * time.Millisecond})
		for _, c := range []struct {
			idle time.Duration
			want int32
		}{{0, 1}, {50 * time.Second, 1}, {11 * time.Second, 2}, {time.Hour, 3}} {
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
			if got := s.passes.Load(); got != c.want {
				t.Errorf("after a pause of %v, %d passes have finished, want %d", c.idle, got, c.want)
			}
		}
	})
}
