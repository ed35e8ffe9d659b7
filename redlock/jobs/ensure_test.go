package jobs_test

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/bubble"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/jobs"
	"github.com/quorumlock/quorumlock/redlocktest"
)

func TestEnsureWaiterTakesOverUnlessRunSucceeds(t *testing.T) {
	failed := errors.New("failed")
	for _, result := range []error{nil, failed, redlock.ErrLost} {
		bubble.Test(t, func(t *testing.T) {
			nodes := redlocktest.NewNodes(3)
			var waiters sync.WaitGroup
			var successes atomic.Int32
			const period = 100 * time.Millisecond // less than the waiters' backoff
			err := jobs.Ensure(t.Context(), nodes.Locker(t, redlock.Config{MaxHold: time.Minute, Notice: time.Second}), "job", period, func(ctx context.Context, _ *redlock.Lease) error {
				for range 8 {
					l := nodes.Locker(t, redlock.Config{})
					waiters.Go(func() {
						if err := jobs.Ensure(t.Context(), l, "job", period, succeed); err == nil {
							successes.Add(1)
						} else {
							wantResult(t, err, "skipped")
						}
					})
				}
				time.Sleep(30 * time.Second)
				if result == redlock.ErrLost {
					<-ctx.Done()
					return nil
				}
				return result
			})
			if err == nil {
				successes.Add(1)
			}
			waiters.Wait()
			if !redlock.Ran(err) || !errors.Is(err, result) || successes.Load() != 1 {
				t.Errorf("Ensure = %v, and %d runs succeeded; want %v and 1", err, successes.Load(), result)
			}
		})
	}
}

func TestEnsureWaitsThroughOutages(t *testing.T) {
	for outage, next := range map[time.Duration]string{3 * time.Second: "skipped", time.Minute: "ran"} {
		bubble.Test(t, func(t *testing.T) {
			h := newCluster(3).host(t, redlock.Config{Notice: 3 * time.Second})
			cutOff := func(context.Context, *redlock.Lease) error {
				h.cutOff(true)
				time.AfterFunc(outage, func() { h.cutOff(false) })
				return nil
			}
			cutOff(t.Context(), nil)
			if err := jobs.Ensure(t.Context(), h.Locker, "job", day, cutOff); err != nil {
				t.Errorf("Ensure = %v, want nil even if the success is not recorded", err)
			}
			wantResult(t, jobs.Ensure(t.Context(), h.Locker, "job", day, succeed), next)
		})
	}
}

func TestEnsureUsesCallersPeriodAndKeepsHolds(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l := redlocktest.New(t)
		wantResult(t, jobs.Once(t.Context(), l, "job", day, succeed), "ran")
		for range 3 {
			wantResult(t, jobs.Ensure(t.Context(), l, "job", time.Minute, succeed), "skipped")
			time.Sleep(61 * time.Second)
			if err := jobs.Once(t.Context(), l, "job", hold, succeed); !errors.Is(err, redlock.ErrInvalid) {
				t.Errorf("Once = %v: it has repeated the job, or skipped it silently", err)
			}
			wantResult(t, jobs.Ensure(t.Context(), l, "job", time.Minute, succeed), "ran")
		}
	})
}

func TestEnsureReportsWhyItDidNotRun(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		h := newCluster(3).host(t, redlock.Config{})
		check := func(ctx context.Context, key string, period time.Duration, causes ...error) {
			t.Helper()
			ctx, cancel := context.WithTimeout(ctx, time.Second)
			defer cancel()
			err := jobs.Ensure(ctx, h.Locker, key, period, succeed)
			for _, want := range causes {
				if !errors.Is(err, want) || redlock.Ran(err) || errors.Is(err, jobs.ErrSkipped) {
					t.Errorf("Ensure = %v, want %v", err, want)
				}
			}
		}
		check(t.Context(), "", day, redlock.ErrInvalid)
		check(t.Context(), "job", 99*time.Millisecond, redlock.ErrInvalid)
		check(t.Context(), "job", 33*day, redlock.ErrInvalid)
		lease, err := h.TryAcquire(t.Context(), "job")
		if err != nil {
			t.Fatal(err)
		}
		check(lease.Context(), "job", day, redlock.ErrHeld)
		check(t.Context(), "job", day, redlock.ErrHeld, context.DeadlineExceeded)
		h.cutOff(true)
		check(t.Context(), "job", day, redlock.ErrNoQuorum, context.DeadlineExceeded)
		h.Close(t.Context())
		check(t.Context(), "job", day, redlock.ErrClosed)
	})
}
