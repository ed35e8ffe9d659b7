package jobs_test

import (
	"context"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/bubble"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/jobs"
	"github.com/quorumlock/quorumlock/redlocktest"
)

func TestFairElectorsLeadInArrivalOrder(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		nodes := redlocktest.NewNodes(3)
		var electors []*jobs.Elector
		for range 4 {
			l := nodes.Locker(t, redlock.Config{Fair: true})
			electors = append(electors, startElector(t, l, func(ctx context.Context, _ *redlock.Lease) { <-ctx.Done() }))
			time.Sleep(10 * time.Second)
		}
		for _, e := range electors {
			wantLeader(t, e, true)
			e.Stop()
			time.Sleep(time.Millisecond)
		}
	})
}

func TestFairOnceRunsEachTickOnce(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		nodes, cfg := redlocktest.NewNodes(3), redlock.Config{Fair: true}
		a, b := nodes.Locker(t, cfg), nodes.Locker(t, cfg)
		for range 2 {
			wantOutcome(t, a, "ran")
			wantOutcome(t, b, "skipped")
			time.Sleep(2 * hold)
			a, b = b, a
		}
	})
}
