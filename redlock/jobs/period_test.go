package jobs_test

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/bubble"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/jobs"
)

// ensureOnNewHost calls Ensure for a day with a Locker of its own, as a cron job does. The long TTL
// saves renewals.
func (c cluster) ensureOnNewHost(t *testing.T, job work) error {
	h := c.host(t, redlock.Config{TTL: time.Hour, MaxTTL: time.Hour, BestEffort: true})
	defer h.Close(t.Context())
	return jobs.Ensure(t.Context(), h.Locker, "job", day, job)
}

func TestEnsureSucceedsOnEveryDay(t *testing.T) {
	if testing.Short() {
		t.Skip("slow: only computes")
	}
	for name, interval := range map[string]time.Duration{"every ten minutes": 10 * time.Minute, "daily": day} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				c := newCluster(1)
				var ends []time.Time // of the successful runs
				backup := func(context.Context, *redlock.Lease) error {
					time.Sleep(2 * time.Hour)
					ends = append(ends, time.Now())
					return nil
				}
				midnights := []time.Time{time.Now()}
				for n := range 16 {
					length := day + map[int]time.Duration{5: -time.Hour, 11: time.Hour}[n] // daylight saving time
					midnights = append(midnights, midnights[n].Add(length))
					for call := midnights[n]; call.Before(midnights[n+1]); call = call.Add(interval) {
						if wait := time.Until(call); wait >= 0 { // or else the job was running
							time.Sleep(wait)
							c.ensureOnNewHost(t, backup)
						}
						if interval == day {
							break
						}
					}
				}
				for n, begin := range midnights[:16] {
					isThatDay := func(end time.Time) bool { return !end.Before(begin) && end.Before(midnights[n+1]) }
					if !slices.ContainsFunc(ends, isThatDay) {
						t.Errorf("the job went missing on day %d", n)
					}
				}
				if len(ends) > 18 {
					t.Errorf("%d runs in 16 days, want at most a ninth more", len(ends))
				}
			})
		})
	}
}

// backUpNightly is the recipe in docs/jobs.md.
func backUpNightly(ctx context.Context, locker *redlock.Locker, backup func(context.Context, *redlock.Lease) error) {
	for {
		if hour := time.Now().UTC().Hour(); hour == 3 || hour == 4 {
			err := jobs.Ensure(ctx, locker.WithMaxWait(9*time.Minute), "backup", 24*time.Hour, jobs.WithLimit(3*time.Hour, backup))
			skipped := !redlock.Ran(err) && errors.Is(err, redlock.ErrHeld) // done, or still running elsewhere
			if err != nil && !skipped {
				slog.Error("backup", "err", err)
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(10 * time.Minute):
		}
	}
}

// On the second night, a deployment interrupts the run.
func TestNightlyRecipeSucceedsOnceInEachWindow(t *testing.T) {
	if testing.Short() {
		t.Skip("slow: only computes")
	}
	bubble.Test(t, func(t *testing.T) {
		c, midnight := newCluster(1), time.Now() // a bubble starts at midnight UTC
		var successes []string
		backup := func(ctx context.Context, _ *redlock.Lease) error {
			began := time.Now().UTC()
			select {
			case <-ctx.Done():
			case <-time.After(30 * time.Minute):
				successes = append(successes, began.Format("Jan 2, 15h"))
			}
			return ctx.Err()
		}
		for _, deployment := range []time.Duration{day + 3*time.Hour + 5*time.Minute, day + 6*time.Hour} {
			ctx, cancel := context.WithDeadline(t.Context(), midnight.Add(deployment))
			var hosts sync.WaitGroup
			for range 2 {
				h := c.host(t, redlock.Config{TTL: time.Hour, MaxTTL: time.Hour, BestEffort: true})
				hosts.Go(func() {
					defer h.Close(t.Context())
					backUpNightly(ctx, h.Locker, backup)
				})
			}
			hosts.Wait()
			cancel()
		}
		if want := []string{"Jan 1, 03h", "Jan 2, 03h"}; !slices.Equal(successes, want) {
			t.Errorf("successful runs began on %q, want %q", successes, want)
		}
	})
}

func TestEnsureCountsFromStartOfLastSuccess(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, due := newCluster(3), time.Now().Add(day/10*9)
		wantResult(t, c.ensureOnNewHost(t, sleepFor(5*time.Hour)), "ran")
		failed := errors.New("failed")
		fail := func(context.Context, *redlock.Lease) error { return failed }
		if err := jobs.Ensure(t.Context(), c.host(t, redlock.Config{MaxTTL: time.Hour, BestEffort: true}).Locker, "job", time.Hour, fail); err != failed {
			t.Errorf("Ensure with a period below the run's duration = %v, want the job's error", err)
		}
		time.Sleep(time.Until(due) - time.Second)
		wantResult(t, c.ensureOnNewHost(t, succeed), "skipped")
		time.Sleep(2 * time.Second)
		wantResult(t, c.ensureOnNewHost(t, fail), "ran")
		wantResult(t, c.ensureOnNewHost(t, succeed), "ran")
	})
}

func TestEnsureWaitersSkipRunThatOutlastsPeriod(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newCluster(3)
		var waiters sync.WaitGroup
		for _, delay := range []time.Duration{time.Second, 30 * time.Second, time.Minute - 2*time.Millisecond} {
			h := c.host(t, redlock.Config{})
			waiters.Go(func() {
				time.Sleep(delay)
				wantResult(t, jobs.Ensure(t.Context(), h.Locker, "job", time.Second, succeed), "skipped")
			})
		}
		h := c.host(t, redlock.Config{})
		wantResult(t, jobs.Ensure(t.Context(), h.Locker, "job", time.Second, sleepFor(time.Minute)), "ran")
		waiters.Wait()
		time.Sleep(time.Millisecond)
		wantResult(t, jobs.Ensure(t.Context(), h.Locker, "job", time.Second, succeed), "ran")
	})
}

func TestEnsureCountsFromEndOfSuccessWithoutDuration(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newCluster(1)
		c[0].Put(successKey, "quorumlock:job1 1 ID  86400000 90000000 0 ", 25*time.Hour)
		time.Sleep(day/10*9 - time.Second)
		wantResult(t, c.ensureOnNewHost(t, succeed), "skipped")
		time.Sleep(2 * time.Second)
		wantResult(t, c.ensureOnNewHost(t, succeed), "ran")
	})
}

// A long run ends in an outage. Its host records the success only after another has run the job.
func TestLateSuccessDoesNotHideLaterRun(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const period = 10 * time.Minute
		c := newCluster(1)
		late := c.host(t, redlock.Config{Backoff: func(int) time.Duration { return time.Minute }})
		other := c.host(t, redlock.Config{})
		var takeover sync.WaitGroup
		var replaced string
		err := jobs.Ensure(t.Context(), late.Locker, "job", period, func(context.Context, *redlock.Lease) error {
			time.Sleep(period)
			late.cutOff(true)
			takeover.Go(func() {
				wantResult(t, jobs.Ensure(t.Context(), other.Locker, "job", period, succeed), "ran")
				replaced, _ = c[0].Get(successKey)
				late.cutOff(false)
			})
			return nil
		})
		takeover.Wait()
		if value, _ := c[0].Get(successKey); err != nil || value == replaced {
			t.Fatalf("the late call returned %v, and left the record %q; want its own", err, value)
		}
		time.Sleep(time.Second)
		if err := jobs.Ensure(t.Context(), other.Locker, "job", period, succeed); !errors.Is(err, jobs.ErrSkipped) {
			t.Errorf("Ensure = %v: it has repeated the job", err)
		}
	})
}
