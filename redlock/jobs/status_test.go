package jobs_test

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/bubble"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/jobs"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// wantStatus checks the job's status. Each rewrite of a record can round its age.
func wantStatus(t *testing.T, h host, wantStart, wantSuccess time.Time) {
	t.Helper()
	start, success, err := jobs.Status(t.Context(), h.Locker, "job")
	if err != nil || start.Sub(wantStart).Abs() > 10*time.Millisecond || success.Sub(wantSuccess).Abs() > 10*time.Millisecond {
		t.Errorf("Status = %v, %v, %v; want %v and %v", start, success, err, wantStart, wantSuccess)
	}
}

func TestStatusShowsJobThatFailsOrHangs(t *testing.T) {
	forBoth(t, func(t *testing.T, call caller, _ string) {
		c := newCluster(3)
		runner, watcher := c.host(t, redlock.Config{}), c.host(t, redlock.Config{})
		run := func(ctx context.Context, job work) {
			wantResult(t, call(ctx, runner.Locker, "job", time.Minute, job), "ran")
		}
		var never time.Time
		wantStatus(t, watcher, never, never)

		run(t.Context(), func(context.Context, *redlock.Lease) error { return errors.New("failed") })
		wantStatus(t, watcher, time.Now(), never)

		time.Sleep(2 * time.Minute)
		started := time.Now()
		run(t.Context(), sleepFor(time.Minute))
		succeeded := time.Now()
		time.Sleep(time.Minute)
		wantStatus(t, watcher, started, succeeded)

		var hung sync.WaitGroup
		ctx, cancel := context.WithCancel(t.Context())
		started = time.Now()
		hung.Go(func() { run(ctx, stopWith(nil)) })
		time.Sleep(5 * time.Minute)
		wantStatus(t, watcher, started, succeeded)
		cancel()
		hung.Wait()
	})
}

// Without Status, the records of a short hold would expire long before the next tick.
func TestStatusKeepsRecordsOnlyWhileItIsCalled(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newCluster(3)
		onNewHost := func(f func(host)) {
			h := c.host(t, redlock.Config{})
			defer h.Close(t.Context())
			time.Sleep(quarantine)
			f(h)
		}
		var ran time.Time
		run := func(h host) {
			wantOutcome(t, h.Locker, "ran")
			ran = time.Now()
		}
		check := func(h host) { wantStatus(t, h, ran, ran) }
		onNewHost(run)
		onNewHost(check)
		time.Sleep(day)
		onNewHost(run) // its records inherit the TTL
		for n := range 6 {
			time.Sleep(15 * day)
			c[n%3].Restart(false)
			onNewHost(check)
		}
		time.Sleep(32*day + time.Second)
		for _, n := range c {
			if keys := n.Keys(); len(keys) > 0 {
				t.Errorf("%q are left", keys)
			}
		}
	})
}

func TestStatusRarelyWritesAndChangesNoSchedule(t *testing.T) {
	forBoth(t, func(t *testing.T, call caller, _ string) {
		c := newCluster(1)
		h, ran := c.host(t, redlock.Config{}), time.Now()
		call.want(t, h, "ran")
		wantStatus(t, h, ran, ran)
		swaps := c[0].Carried(node.OpSwap)
		time.Sleep(50 * time.Minute)
		wantStatus(t, h, ran, ran)
		call.want(t, h, "skipped")
		if n := c[0].Carried(node.OpSwap) - swaps; n > 0 {
			t.Errorf("the records were rewritten %d more times", n)
		}
		time.Sleep(10*time.Minute + time.Second)
		call.want(t, h, "ran")
	})
}

func TestStatusTellsFailureFromMissingRecord(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		h := newCluster(3).host(t, redlock.Config{})
		check := func(key string, want error) {
			t.Helper()
			if _, _, err := jobs.Status(t.Context(), h.Locker, key); !errors.Is(err, want) {
				t.Errorf("Status(%.10q) = %v, want %v", key, err, want)
			}
		}
		check("", redlock.ErrInvalid)
		check(strings.Repeat("k", 2000), redlock.ErrInvalid)
		h.cutOff(true)
		check("job", redlock.ErrNoQuorum)
		h.Close(t.Context())
		check("job", redlock.ErrClosed)
	})
}

// Status prolongs the earlier start or success between the run's read and its write.
func TestStatusDoesNotCostRunItsRecords(t *testing.T) {
	forBoth(t, func(t *testing.T, call caller, _ string) {
		for delay := 5 * time.Millisecond; delay < 250*time.Millisecond; delay += 10 * time.Millisecond {
			c := newCluster(3)
			runner, watcher := c.host(t, redlock.Config{}), c.host(t, redlock.Config{})
			for i, n := range c {
				n.Put(startKey, "quorumlock:job1 1 ID  100 7200000 0 ", time.Hour)
				n.Put(successKey, "quorumlock:job1 1 ID  100 7200000 0 ", time.Hour)
				runner.ways[i].Set(10*time.Millisecond, false)
			}
			time.AfterFunc(delay, func() { jobs.Status(t.Context(), watcher.Locker, "job") })
			err := call(t.Context(), runner.WithMaxWait(0), "job", time.Second, succeed)
			time.Sleep(time.Second)
			start, success, _ := jobs.Status(t.Context(), watcher.Locker, "job")
			if err != nil || time.Since(start) > time.Minute || time.Since(success) > time.Minute {
				t.Errorf("Status after %v: the run returned %v, and the last start and success were at %v and %v", delay, err, start, success)
			}
		}
	})
}

// A record looks younger by the round trip of each rewrite, and here only the start's is slow.
func TestStatusDoesNotTakeProlongedStartForLaterRun(t *testing.T) {
	forBoth(t, func(t *testing.T, call caller, _ string) {
		c := newCluster(3)
		watcher := c.host(t, redlock.Config{}, custom(func(_ string, send func()) error {
			time.Sleep(30 * time.Millisecond)
			send()
			return nil
		}))
		started := time.Now()
		wantResult(t, call(t.Context(), c.host(t, redlock.Config{}).Locker, "job", time.Minute, sleepFor(15*time.Millisecond)), "ran")
		for range 2 {
			wantStatus(t, watcher, started, started.Add(15*time.Millisecond))
		}
	})
}
