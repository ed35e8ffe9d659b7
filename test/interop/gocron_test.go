package interop

import (
	"context"
	"errors"
	"log"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/go-co-op/gocron/v2"
	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/harness/bubble"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/jobs"
	"github.com/quorumlock/quorumlock/redlocktest"
)

var _ gocron.Elector = (*jobs.Elector)(nil)

// schedule is a recipe that runs job every minute on the leader. Call it as
// schedule(ctx, locker, jobs.WithLimit(10*time.Minute, job)). A job that fails or times out does
// not end the term, so no other host takes over.
//
// gocron.WithDistributedElector accepts an Elector too, but skips jobs silently in an outage.
func schedule(ctx context.Context, locker *redlock.Locker, job func(context.Context, *redlock.Lease) error) error {
	elector, err := jobs.StartElector(ctx, locker, "scheduler", nil)
	if err != nil {
		return err
	}
	defer elector.Stop()
	logFailure := func(err error) {
		following := errors.Is(err, jobs.ErrNotLeader) && errors.Is(err, redlock.ErrHeld)
		if err != nil && !following {
			slog.Error("scheduler", "err", err) // such as a wrong password
		}
	}
	logFailure(elector.IsLeader(ctx))
	scheduler, err := gocron.NewScheduler()
	if err != nil {
		return err
	}
	defer scheduler.Shutdown()
	task := gocron.NewTask(func() { logFailure(elector.Do(ctx, job)) })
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

// logLines receives each line of the default logger.
type logLines chan string

func (l logLines) Write(line []byte) (int, error) {
	l <- string(line)
	return len(line), nil
}

// captureLog replaces the default logger's output, so the test must not be parallel.
func captureLog(t *testing.T) logLines {
	logged, previous := make(logLines, 100), log.Writer()
	log.SetOutput(logged)
	t.Cleanup(func() { log.SetOutput(previous) })
	return logged
}

// startSchedule runs the recipe until the test ends, and returns the result of captureLog.
func startSchedule(t *testing.T, locker *redlock.Locker) logLines {
	logged := captureLog(t)
	var host sync.WaitGroup
	t.Cleanup(host.Wait)
	host.Go(func() {
		if err := schedule(t.Context(), locker, func(context.Context, *redlock.Lease) error { return nil }); err != nil {
			t.Error(err)
		}
	})
	return logged
}

func TestGocronRecipeLogsWrongPassword(t *testing.T) {
	server := redisproc.StartForTest(t, redisproc.Options{})
	admin := redis.NewClient(&redis.Options{Addr: server.Addr()})
	defer admin.Close()
	if err := admin.ConfigSet(t.Context(), "requirepass", "right").Err(); err != nil {
		t.Fatal(err)
	}
	locker, err := redlock.Dial([]string{"redis://:wrong@" + server.Addr()}, redlock.Config{TTL: ttl, NodeTimeout: nodeTimeout})
	must(t, err)
	closeAtEnd(t, locker)
	logged := startSchedule(t, locker)
	if line := <-logged; !strings.Contains(line, "WRONGPASS") || !strings.Contains(line, server.Addr()) {
		t.Errorf("logged %q, want the node and WRONGPASS", line)
	}
}

func TestGocronRecipeLogsOutageButNotAnotherLeader(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		nodes := redlocktest.NewNodes(3)
		leader, err := jobs.StartElector(t.Context(), nodes.Locker(t, redlock.Config{}), "scheduler", nil)
		if err != nil {
			t.Fatal(err)
		}
		defer leader.Stop()
		logged := startSchedule(t, nodes.Locker(t, redlock.Config{}))
		time.Sleep(150 * time.Second)
		if len(logged) > 0 {
			t.Errorf("a follower logged %q", <-logged)
		}
		for _, node := range nodes[:2] {
			node.Down()
			defer node.Up()
		}
		time.Sleep(time.Minute)
		if len(logged) != 1 {
			t.Fatalf("logged %d lines during one tick of an outage, want 1", len(logged))
		}
		if line := <-logged; !strings.Contains(line, "no quorum") {
			t.Errorf("logged %q, want no quorum", line)
		}
	})
}
