package jobs_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/bubble"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/jobs"
)

// stopWith returns a job that works until its context is done, and then returns result.
func stopWith(result error) work {
	return func(ctx context.Context, _ *redlock.Lease) error {
		<-ctx.Done()
		return result
	}
}

// wantInterruption checks that err is that of a job that has run, and wraps each non-nil cause.
func wantInterruption(t *testing.T, err error, causes ...error) {
	t.Helper()
	for _, cause := range causes {
		if cause != nil && !errors.Is(err, cause) || !redlock.Ran(err) {
			t.Errorf("got %v, want a run that ended with %v", err, cause)
		}
	}
}

func TestCanceledRunIsNoSuccess(t *testing.T) {
	deployment := errors.New("deployment")
	for _, result := range []error{nil, context.Canceled, deployment, errors.New("failed")} {
		forBoth(t, func(t *testing.T, call caller, record string) {
			c := newCluster(3)
			ctx, cancel := context.WithCancelCause(t.Context())
			time.AfterFunc(time.Minute, func() { cancel(deployment) })
			err := call(ctx, c.host(t, redlock.Config{}).Locker, "job", time.Hour, stopWith(result))
			wantInterruption(t, err, deployment, result)
			if c.copies(successKey) > 0 {
				t.Error("the job went missing: its interrupted run counts as a success")
			}
			next := map[string]string{startKey: "skipped", successKey: "ran"}[record] // Once keeps its start
			call.want(t, c.host(t, redlock.Config{}), next)
		})
	}
}

func TestRunBeyondDeadlineIsNoSuccess(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		h := newCluster(3).host(t, redlock.Config{})
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		wantInterruption(t, jobs.Ensure(ctx, h.Locker, "job", time.Hour, stopWith(nil)), context.DeadlineExceeded)
		caller(jobs.Ensure).want(t, h, "ran")
	})
}

func TestRunThatReachesLimitIsNoSuccess(t *testing.T) {
	for _, result := range []error{nil, errors.New("failed")} {
		forBoth(t, func(t *testing.T, call caller, record string) {
			c, begun := newCluster(3), time.Now()
			h := c.host(t, redlock.Config{})
			err := call(t.Context(), h.Locker, "job", time.Hour, jobs.WithLimit(time.Minute, stopWith(result)))
			wantInterruption(t, err, context.DeadlineExceeded, result)
			if took := time.Since(begun); took != time.Minute || !strings.Contains(fmt.Sprint(err), "time limit of 1m0s") {
				t.Errorf("got %v after %v, want the limit of a minute", err, took)
			}
			call.want(t, h, map[string]string{startKey: "skipped", successKey: "ran"}[record])
		})
	}
}

func TestLimitStartsWithEachRun(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		h := newCluster(3).host(t, redlock.Config{})
		job := jobs.WithLimit(time.Minute, sleepFor(59*time.Second))
		for range 2 {
			time.Sleep(time.Hour)
			if err := jobs.Ensure(t.Context(), h.Locker, "job", time.Hour, job); err != nil {
				t.Error(err)
			}
			caller(jobs.Ensure).want(t, h, "skipped")
		}
	})
}

func TestWithLimitRejectsInvalidArguments(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		h := newCluster(1).host(t, redlock.Config{})
		for _, job := range []work{jobs.WithLimit(0, succeed), jobs.WithLimit(-time.Second, succeed), jobs.WithLimit(time.Second, nil)} {
			wantInterruption(t, jobs.Ensure(t.Context(), h.Locker, "job", day, job), redlock.ErrInvalid)
		}
	})
}
