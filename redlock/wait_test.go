package redlock

import (
	"context"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/bubble"
	"github.com/quorumlock/quorumlock/internal/harness/nodetest"
)

func TestZeroBackoffSetsNoExpiredTimer(t *testing.T) {
	for _, fair := range []bool{false, true} {
		bubble.Test(t, func(t *testing.T) {
			mem, nodes := memNodes(3)
			for _, n := range mem {
				n.Set(func(b *nodetest.Behaviour) { b.Lag = time.Millisecond })
			}
			c := positiveClock{clock.NewSkewed(1), t}
			cfg := Config{Clock: c, Fair: fair, Backoff: func(int) time.Duration { return 0 }}
			held := mustWaitForLock(t, newLocker(t, nodes, cfg))
			time.AfterFunc(20*time.Millisecond, func() { held.Release(context.Background()) })
			mustWaitForLock(t, newLocker(t, nodes, cfg))
			if err := clock.Sleep(t.Context(), c, 0); err != nil {
				t.Error(err)
			}
		})
	}
}
