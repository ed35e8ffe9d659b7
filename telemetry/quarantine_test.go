package telemetry_test

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/bubble"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlocktest"
)

func TestQuarantinesAreCountedByNodeAndCause(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w, nodes := newFixture(t, shop), redlocktest.NewNodes(3)
		locker := nodes.Locker(t, redlock.Config{Trace: w.Lock()})
		expect := func(node, cause string, count int) {
			t.Helper()
			synctest.Wait()
			want := fmt.Sprintf(`quorumlock_lock_node_quarantines_total{quorumlock_quarantine_cause=%q,server_address=%q} %d`, cause, node, count)
			if !slices.Contains(w.series(), want) {
				t.Errorf("missing series %s", want)
			}
		}
		for _, step := range []struct {
			fault func()
			cause string
			count int
		}{
			{nodes[0].Flush, "data_loss", 1},
			{nodes[0].Flush, "data_loss", 2},
			{func() { nodes[0].StepClock(time.Minute) }, "clock_jump", 1},
			{func() { nodes[0].StepClock(-time.Minute); nodes[0].Failover() }, "failover", 1},
			{nodes[0].Wipe, "restart", 1},
		} {
			expect("node1", step.cause, step.count-1)
			step.fault()
			if err := locker.Do(t.Context(), "stock:1", func(context.Context, *redlock.Lease) error { return nil }); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Minute)
			expect("node1", step.cause, step.count)
			expect("node2", step.cause, 0)
		}
		w.Lock().Quarantined(redlock.QuarantineEvent{Node: "node2", Cause: "from a later version"})
		expect("node2", "_OTHER", 1)
	})
}
