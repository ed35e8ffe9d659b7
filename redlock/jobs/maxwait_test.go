package jobs_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/bubble"
	"github.com/quorumlock/quorumlock/internal/harness/nodetest"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/jobs"
)

func TestLimitDoesNotCancelJobThatEnsureWaitedFor(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newCluster(1)
		other, err := c.host(t, redlock.Config{}).TryAcquire(t.Context(), "job")
		if err != nil {
			t.Fatal(err)
		}
		l := c.host(t, redlock.Config{}).WithMaxWait(2 * time.Second)
		start := time.Now()
		time.AfterFunc(time.Second, func() { other.Release(t.Context()) })
		err = jobs.Ensure(t.Context(), l, "job", hold, func(ctx context.Context, _ *redlock.Lease) error {
			if waited := time.Since(start); waited < time.Second {
				t.Errorf("the job began after %v, want it to wait 1s for the lock", waited)
			}
			if deadline, ok := ctx.Deadline(); ok {
				t.Errorf("the job has a deadline %v after the call", deadline.Sub(start))
			}
			time.Sleep(5 * time.Second)
			return ctx.Err()
		})
		if err != nil {
			t.Error(err)
		}
	})
}

func TestLimitDoesNotReachHookOfFailedJob(t *testing.T) {
	forBothJobs(t, func(t *testing.T, run func(*redlock.Locker, work) error) {
		c := newCluster(1)
		failures := 0
		h := c.host(t, redlock.Config{Trace: &redlock.Trace{Acquired: func(e redlock.AcquireEvent) {
			failures++
			if _, ok := e.Context.Deadline(); ok {
				t.Errorf("the hook's context has the limit, for %v", e.Err)
			}
		}}})
		c[0].Set(func(b *nodetest.Behaviour) { b.Late = time.Minute })
		wantResult(t, run(h.WithMaxWait(time.Second), succeed), "outage")
		if failures == 0 {
			t.Error("no failure was traced")
		}
	})
}

// The process may exit as soon as the call has skipped the job.
func TestLimitDoesNotCutRepairShort(t *testing.T) {
	forBoth(t, func(t *testing.T, call caller, record string) {
		c := newCluster(3)
		h := c.host(t, redlock.Config{})
		call.want(t, h, "ran")
		synctest.Wait()
		// The reading ends within the limit, and the repair after it.
		c[0].Flush()
		c[0].Set(func(b *nodetest.Behaviour) { b.Late = 200 * time.Millisecond })
		wantResult(t, call(t.Context(), h.WithMaxWait(300*time.Millisecond), "job", time.Hour, succeed), "skipped")
		if got := c.copies(record); got != 3 {
			t.Errorf("%d nodes have the record, want 3", got)
		}
	})
}
