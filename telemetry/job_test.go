package telemetry_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/bubble"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/jobs"
	"github.com/quorumlock/quorumlock/redlocktest"
	"github.com/quorumlock/quorumlock/telemetry"
)

// watchJob runs WatchJob until the test ends or the result is called.
func (w *fixture) watchJob(t *testing.T, l *redlock.Locker, key string, maxAge time.Duration) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var watcher sync.WaitGroup
	watcher.Go(func() {
		if err := w.WatchJob(ctx, l, key, maxAge); err != nil {
			t.Error(err)
		}
	})
	stop = func() {
		cancel()
		watcher.Wait()
	}
	t.Cleanup(stop)
	return stop
}

// wantJobGauge checks the value of a gauge for the job with the given key, to within a second.
func (w *fixture) wantJobGauge(t *testing.T, gauge, key string, want float64) {
	t.Helper()
	series := fmt.Sprintf("quorumlock_job_success_%s_seconds{quorumlock_job=%q} ", gauge, key)
	_, rest, _ := strings.Cut(w.scrape(), series)
	text, _, _ := strings.Cut(rest, "\n")
	if got, err := strconv.ParseFloat(text, 64); err != nil || math.Abs(got-want) > 1 {
		t.Errorf("%sis %q, want %v", series, text, want)
	}
}

func TestWatchJobReportsAgeOfLastSuccess(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		nodes, w := redlocktest.NewNodes(1), newFixture(t, telemetry.Config{})
		locker := nodes.Locker(t, redlock.Config{})
		tick := func(result error) {
			err := jobs.Once(t.Context(), locker, "report", time.Second, func(context.Context, *redlock.Lease) error { return result })
			if err != result {
				t.Fatal(err)
			}
			time.Sleep(time.Minute)
		}
		stop := w.watchJob(t, locker, "report", 26*time.Hour)
		stopOther := w.watchJob(t, locker, "other", time.Hour)
		tick(errors.New("failed"))
		w.wantJobGauge(t, "age", "report", 1e9)
		w.wantJobGauge(t, "max_age", "report", 26*3600)
		tick(nil)
		tick(errors.New("failed"))
		w.wantJobGauge(t, "age", "report", 120)
		w.wantJobGauge(t, "age", "other", 1e9)

		stop()
		stopOther()
		if strings.Contains(w.scrape(), "quorumlock_job") {
			t.Error("a series outlasts its watch, and would hide other instances' alert")
		}

		// The service is deployed again, after the record of an unwatched job would have expired.
		time.Sleep(2 * time.Hour)
		w = newFixture(t, telemetry.Config{})
		w.watchJob(t, nodes.Locker(t, redlock.Config{}), "report", 26*time.Hour)
		time.Sleep(time.Minute)
		w.wantJobGauge(t, "age", "report", 7200+180)

		nodes[0].Failover() // an outage, after which the record is gone
		time.Sleep(20 * time.Second)
		w.wantJobGauge(t, "age", "report", 7200+200)
		time.Sleep(100 * time.Second)
		w.wantJobGauge(t, "age", "report", 7200+300)
	})
}

func TestWatchJobRejectsInvalidArguments(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w, locker := newFixture(t, telemetry.Config{}), redlocktest.New(t)
		for key, maxAge := range map[string]time.Duration{"": time.Hour, "report": 0} {
			if err := w.WatchJob(t.Context(), locker, key, maxAge); !errors.Is(err, redlock.ErrInvalid) {
				t.Errorf("WatchJob(%q, %v) = %v, want ErrInvalid", key, maxAge, err)
			}
		}
	})
}
