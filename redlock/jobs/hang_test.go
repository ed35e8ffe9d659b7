package jobs_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/bubble"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/jobs"
)

// The deadline is shorter than the NodeTimeout of one node.
func TestDeadlineDuringHangOfOnlyNodeIsAlsoNoQuorum(t *testing.T) {
	type jobFunc = func(context.Context, *redlock.Locker, string, time.Duration, work) error
	for name, run := range map[string]jobFunc{"Once": jobs.Once, "Ensure": jobs.Ensure} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				c := newCluster(1)
				h := c.host(t, redlock.Config{})
				time.Sleep(time.Second)
				defer c[0].Stop()()
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				err := run(ctx, h.Locker, "job", hold, func(context.Context, *redlock.Lease) error { return nil })
				if redlock.Ran(err) || !errors.Is(err, context.DeadlineExceeded) || !errors.Is(err, redlock.ErrNoQuorum) {
					t.Errorf("got %v, want DeadlineExceeded and ErrNoQuorum", err)
				}
			})
		})
	}
}
