package main

import (
	"context"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/bubble"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlocktest"
)

func TestHandlerTellsFailuresApart(t *testing.T) {
	for _, tt := range []struct {
		name   string
		report string
		down   bool  // Redis is unreachable
		lose   bool  // the lock is lost during the work
		result error // of the work, if not buildReport's
		want   int
	}{
		{name: "success", report: "sales", want: http.StatusOK},
		{name: "outage", report: "sales", down: true, want: http.StatusServiceUnavailable},
		{name: "lost lease", report: "sales", lose: true, want: http.StatusInternalServerError},
		{name: "work finds another lock held", report: "sales", result: redlock.ErrHeld, want: http.StatusInternalServerError},
		{name: "long name", report: strings.Repeat("x", 1<<17), want: http.StatusBadRequest},
	} {
		t.Run(tt.name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				nodes := redlocktest.NewNodes(1)
				if tt.down {
					nodes[0].Down()
				}
				handler := newHandler(nodes.Locker(t, redlock.Config{}), func(ctx context.Context, lease *redlock.Lease) error {
					if tt.lose {
						nodes.Lose(lease.Key())
					}
					if tt.result != nil {
						return tt.result
					}
					return buildReport(ctx, lease)
				})
				w := httptest.NewRecorder()
				handler.ServeHTTP(w, httptest.NewRequest("POST", "/reports/"+tt.report, nil))
				if w.Code != tt.want {
					t.Errorf("got %d %q, want %d", w.Code, w.Body, tt.want)
				}
			})
		})
	}
}

func TestScheduleRunsEachMinuteOnceThroughOutageAndShutdown(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		start := time.Now() // a full minute
		sleepUntil := func(d time.Duration) { time.Sleep(time.Until(start.Add(d))) }
		finished := make(chan time.Duration, 10) // the start of each run, to 5 s
		work := func(ctx context.Context, lease *redlock.Lease) error {
			began := time.Since(start).Truncate(5 * time.Second)
			err := buildReport(ctx, lease)
			if err == nil {
				finished <- began
			}
			return err
		}
		nodes := redlocktest.NewNodes(1)
		ctx, stop := context.WithCancel(t.Context())
		var hosts sync.WaitGroup
		for _, at := range []time.Duration{5 * time.Second, 45 * time.Second} {
			sleepUntil(at)
			locker := nodes.Locker(t, redlock.Config{})
			hosts.Go(func() { runSchedule(ctx, locker, work) })
		}

		sleepUntil(119 * time.Second)
		nodes[0].Down()
		sleepUntil(125 * time.Second)
		nodes[0].Up()
		sleepUntil(181 * time.Second) // during the third run
		stop()
		hosts.Wait()

		close(finished)
		var got []time.Duration
		for began := range finished {
			got = append(got, began)
		}
		if want := []time.Duration{60 * time.Second, 125 * time.Second, 180 * time.Second}; !slices.Equal(got, want) {
			t.Errorf("finished runs began at %v, want %v", got, want)
		}
	})
}

func TestRunExplainsBadSettings(t *testing.T) {
	for _, tt := range []struct{ nodes, want string }{
		{"", "REDLOCK_NODES must be one redis:// URL"},
		{"redis://:secret@127.0.0.1:1?color=red", "color"},
		{"redis://:secret/@127.0.0.1:1", "percent-encoded"},
	} {
		t.Setenv("REDLOCK_NODES", tt.nodes)
		if err := run(buildReport); err == nil || !strings.Contains(err.Error(), tt.want) || strings.Contains(err.Error(), "secret") {
			t.Errorf("with %q, got %v; want an error with %q and no password", tt.nodes, err, tt.want)
		}
	}
}
