package redisnode

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/bubble"
)

func TestHedgeReturnsFirstResultAndDiscardsOthers(t *testing.T) {
	for name, c := range map[string]struct {
		poolSize, maxActive int
		stalled, calls      int64
		took                time.Duration
	}{
		"healthy":        {20, 0, 0, 1, 0},
		"one dropped":    {20, 0, 1, 2, 50 * time.Millisecond},
		"five dropped":   {20, 0, 5, 8, 350 * time.Millisecond},
		"15 dropped":     {20, 0, 15, 16, 750 * time.Millisecond},
		"all hang":       {640, 0, 640, maxHedgedCalls, 5 * time.Second},
		"pool of one":    {1, 0, 1, 1, 5 * time.Second},
		"MaxActiveConns": {20, 3, 20, 3, 5 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				var calls, discarded atomic.Int64
				spare, start := newSpareCalls(c.poolSize, c.maxActive), time.Now()
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				_, err := hedge(ctx, spare, func(ctx context.Context) (int, error) {
					if calls.Add(1) <= c.stalled {
						time.Sleep(5 * time.Second)
					}
					return 0, ctx.Err()
				}, func(int) { discarded.Add(1) })
				if took := time.Since(start); err != nil || took != c.took {
					t.Errorf("returned %v after %v, want nil after %v", err, took, c.took)
				}
				time.Sleep(time.Minute)
				if calls.Load() != c.calls || discarded.Load() != c.calls-1 || len(spare) > 0 {
					t.Errorf("%d calls, %d discarded, %d unfinished; want %d calls", calls.Load(), discarded.Load(), len(spare), c.calls)
				}
			})
		})
	}
}
