package jobs_test

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/bubble"
	"github.com/quorumlock/quorumlock/internal/harness/nodetest"
	"github.com/quorumlock/quorumlock/internal/stored"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/jobs"
)

type work = func(context.Context, *redlock.Lease) error

// forBothJobs runs test with Once and with Ensure.
func forBothJobs(t *testing.T, test func(t *testing.T, run func(*redlock.Locker, work) error)) {
	for name, run := range map[string]func(context.Context, *redlock.Locker, string, time.Duration, work) error{"Once": jobs.Once, "Ensure": jobs.Ensure} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				test(t, func(l *redlock.Locker, fn work) error { return run(t.Context(), l, "job", hold, fn) })
			})
		})
	}
}

func TestJobsWaitThroughOutageAndThenWorkWithoutLimit(t *testing.T) {
	forBothJobs(t, func(t *testing.T, run func(*redlock.Locker, work) error) {
		c := newCluster(1)
		c[0].Set(func(b *nodetest.Behaviour) { b.Unmarked = true })
		h := c.host(t, redlock.Config{}) // its first use is quarantined
		wantResult(t, run(h.WithMaxWait(0), succeed), "outage")
		err := run(h.WithMaxWait(quarantine), func(ctx context.Context, _ *redlock.Lease) error {
			time.Sleep(2 * quarantine)
			return ctx.Err()
		})
		if err != nil {
			t.Error(err)
		}
	})
}

func TestJobsGiveUpAtLimit(t *testing.T) {
	for want, fault := range map[string]func(*nodetest.Node){
		"node0: timeout":     func(n *nodetest.Node) { n.Set(func(b *nodetest.Behaviour) { b.Late = time.Minute }) },
		"node0: quarantined": func(n *nodetest.Node) { n.Restart(false) },
	} {
		forBothJobs(t, func(t *testing.T, run func(*redlock.Locker, work) error) {
			c := newCluster(1)
			h, start := c.host(t, redlock.Config{}), time.Now()
			fault(c[0])
			err := run(h.WithMaxWait(time.Second), succeed)
			wantResult(t, err, "outage")
			if time.Since(start) != time.Second || errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), want) {
				t.Errorf("got %v after %v, want %q after 1s, and no context's error", err, time.Since(start), want)
			}
		})
	}
}

func TestJobsReportCauseRatherThanInterruptedReading(t *testing.T) {
	forBothJobs(t, func(t *testing.T, run func(*redlock.Locker, work) error) {
		c := newCluster(1)
		h := c.host(t, redlock.Config{Backoff: func(int) time.Duration { return time.Millisecond }})
		c[0].Set(func(b *nodetest.Behaviour) { b.Fail, b.Lag = errors.New("OOM"), 600*time.Millisecond })
		err := run(h.WithMaxWait(time.Second), succeed)
		wantResult(t, err, "outage")
		if !strings.Contains(err.Error(), "OOM") {
			t.Errorf("got %v, want the node's error", err)
		}
	})
}

func TestOnceRetryRunsTickDespiteItsOwnLocks(t *testing.T) {
	// The outage begins as soon as the call has the claim, or the job's lock too.
	for _, key := range []string{"job" + stored.JobHold, "job"} {
		bubble.Test(t, func(t *testing.T) {
			c := newCluster(1)
			var outage sync.Once
			h := c.host(t, redlock.Config{Trace: &redlock.Trace{Acquired: func(e redlock.AcquireEvent) {
				if e.Key == key && e.Err == nil {
					outage.Do(func() {
						c[0].Set(func(b *nodetest.Behaviour) { b.Fail = errors.New("LOADING") })
						time.AfterFunc(3*time.Second, func() { c[0].Set(func(b *nodetest.Behaviour) { b.Fail = nil }) })
					})
				}
			}}})
			wantOutcome(t, h.WithMaxWait(30*time.Second), "ran")
		})
	}
}

func TestJobsRunAlthoughHungMinorityUsesUpLimit(t *testing.T) {
	forBothJobs(t, func(t *testing.T, run func(*redlock.Locker, work) error) {
		c := newCluster(3)
		h := c.host(t, redlock.Config{})
		defer c[0].Stop()()
		if err := run(h.WithMaxWait(100*time.Millisecond), succeed); err != nil {
			t.Error(err)
		}
	})
}

// The slow node has the only copy of the record. A call that missed it would still skip the
// job, but only after taking its locks from the next tick.
func TestLimitDoesNotCutReadingShort(t *testing.T) {
	forBothJobs(t, func(t *testing.T, run func(*redlock.Locker, work) error) {
		c := newCluster(3)
		h := c.host(t, redlock.Config{})
		wantResult(t, run(h.Locker, succeed), "ran")
		synctest.Wait()
		for _, n := range c[1:] {
			for _, key := range n.Keys() { // a flush would start a quarantine
				n.Delete(key)
			}
		}
		late := c.host(t, redlock.Config{Trace: &redlock.Trace{Acquired: func(e redlock.AcquireEvent) {
			t.Errorf("the call tried to lock %q: %v", e.Key, e.Err)
		}}})
		c[0].Set(func(b *nodetest.Behaviour) { b.Late = 200 * time.Millisecond })
		wantResult(t, run(late.WithMaxWait(100*time.Millisecond), succeed), "skipped")
	})
}

func TestOnlyEnsureWaitsForRunningJob(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newCluster(1)
		if _, err := c.host(t, redlock.Config{}).TryAcquire(t.Context(), "job"); err != nil {
			t.Fatal(err)
		}
		l, start := c.host(t, redlock.Config{}).WithMaxWait(time.Second), time.Now()
		wantOutcome(t, l, "skipped")
		if time.Since(start) > 0 {
			t.Errorf("Once waited for %v", time.Since(start))
		}
		err := jobs.Ensure(t.Context(), l, "job", hold, succeed)
		if redlock.Ran(err) || !errors.Is(err, redlock.ErrHeld) || errors.Is(err, jobs.ErrSkipped) || time.Since(start) != time.Second {
			t.Errorf("Ensure: got %v after %v, want ErrHeld without ErrSkipped after 1s", err, time.Since(start))
		}
	})
}

func TestElectorCampaignsBeyondLimit(t *testing.T) {
	for _, limit := range []time.Duration{0, time.Second} {
		bubble.Test(t, func(t *testing.T) {
			c := newCluster(1)
			first := startElector(t, c.host(t, redlock.Config{}).WithMaxWait(limit), nil)
			second := startElector(t, c.host(t, redlock.Config{}).WithMaxWait(limit), nil)
			time.Sleep(time.Minute)
			wantLeader(t, first, true)
			first.Stop()
			time.Sleep(time.Second)
			wantLeader(t, second, true)
		})
	}
}
