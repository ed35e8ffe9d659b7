package interop

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/go-co-op/gocron/v2"

	"github.com/quorumlock/quorumlock/internal/bubble"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/jobs"
	"github.com/quorumlock/quorumlock/redlocktest"
)

// schedule is the recipe in docs/jobs.md.
func schedule(ctx context.Context, locker *redlock.Locker, job func(context.Context, *redlock.Lease) error) error {
	elector, err := jobs.StartElector(ctx, locker, "scheduler", nil)
	if err != nil {
		return err
	}
	defer elector.Stop()
	scheduler, err := gocron.NewScheduler(gocron.WithDistributedElector(elector))
	if err != nil {
		return err
	}
	defer scheduler.Shutdown()
	task := gocron.NewTask(func() error { return elector.Do(ctx, job) })
	if _, err := scheduler.NewJob(gocron.DurationJob(time.Minute), task); err != nil {
		return err
	}
	scheduler.Start()
	<-ctx.Done()
	return nil
}

func TestGocronRunsIntervalJobOncePerPeriod(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		nodes, start := redlocktest.NewNodes(3), time.Now()
		var mu sync.Mutex // guards runs
		var runs []time.Duration
		var hosts sync.WaitGroup
		defer hosts.Wait()
		var stops []context.CancelFunc
		for range 3 {
			ctx, stop := context.WithCancel(t.Context())
			defer stop()
			stops = append(stops, stop)
			locker := nodes.Locker(t, redlock.Config{})
			hosts.Go(func() {
				err := schedule(ctx, locker, func(context.Context, *redlock.Lease) error {
					mu.Lock()
					defer mu.Unlock()
					runs = append(runs, time.Since(start))
					return nil
				})
				if err != nil {
					t.Error(err)
				}
			})
			time.Sleep(20 * time.Second)
		}
		// checkPeriods expects one run in each of the next four minutes.
		checkPeriods := func() {
			from := time.Since(start)
			time.Sleep(4 * time.Minute)
			mu.Lock()
			defer mu.Unlock()
			var periods []int
			for _, at := range runs {
				if at >= from {
					periods = append(periods, int((at-from)/time.Minute))
				}
			}
			if !slices.Equal(periods, []int{0, 1, 2, 3}) {
				t.Errorf("the job ran at %v, want once a minute from %v", runs, from)
			}
		}
		time.Sleep(time.Second)
		checkPeriods()
		stops[0]() // the leader
		checkPeriods()
	})
}

func TestGocronJobKeepsLeadershipDuringShutdown(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		nodes := redlocktest.NewNodes(3)
		other := nodes.Locker(t, redlock.Config{})
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		finished := false
		err := schedule(ctx, nodes.Locker(t, redlock.Config{}), func(ctx context.Context, _ *redlock.Lease) error {
			stop()
			<-ctx.Done()
			time.Sleep(time.Minute) // longer than the TTL, and than gocron waits
			_, err := other.TryAcquire(t.Context(), "scheduler")
			finished = errors.Is(err, redlock.ErrHeld)
			return nil
		})
		if err != nil || !finished {
			t.Errorf("schedule = %v; job finished under the lock = %v", err, finished)
		}
		if _, err := other.TryAcquire(t.Context(), "scheduler"); err != nil {
			t.Errorf("after the shutdown: %v", err)
		}
	})
}
