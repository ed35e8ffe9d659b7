package interop

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/bubble"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/jobs"
	"github.com/quorumlock/quorumlock/redlocktest"
)

func TestJobRecipesLimitAndReportHungJob(t *testing.T) {
	const limit = 10 * time.Minute
	const maxHold = limit + 2*time.Minute
	type jobFunc = func(context.Context, *redlock.Lease) error
	once := func(ctx context.Context, locker *redlock.Locker, job jobFunc) error {
		return jobs.Once(ctx, locker.WithMaxWait(time.Minute), "report", 5*time.Minute, jobs.WithLimit(limit, job))
	}
	ensure := func(ctx context.Context, locker *redlock.Locker, job jobFunc) error {
		return jobs.Ensure(ctx, locker, "backup", 24*time.Hour, jobs.WithLimit(limit, job))
	}
	lead := func(ctx context.Context, locker *redlock.Locker, job jobFunc) error {
		return schedule(ctx, locker, jobs.WithLimit(limit, job))
	}
	for _, test := range []struct {
		name           string
		recipe         func(context.Context, *redlock.Locker, jobFunc) error
		ignoresContext bool
		maxHold        time.Duration
		wantTakeover   bool
	}{
		{name: "Once", recipe: once, wantTakeover: true},
		{name: "Once ignoring context", recipe: once, ignoresContext: true},
		{name: "Once with MaxHold", recipe: once, ignoresContext: true, maxHold: maxHold, wantTakeover: true},
		{name: "Ensure", recipe: ensure, wantTakeover: true},
		{name: "Ensure with MaxHold", recipe: ensure, ignoresContext: true, maxHold: maxHold, wantTakeover: true},
		{name: "leader", recipe: lead},
		{name: "leader with MaxHold", recipe: lead, ignoresContext: true, maxHold: maxHold, wantTakeover: true},
	} {
		t.Run(test.name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				nodes, logged := redlocktest.NewNodes(3), captureLog(t)
				var hosts sync.WaitGroup
				defer hosts.Wait()
				running, stop := context.WithCancel(t.Context())
				defer stop()
				var returned, tookOver atomic.Bool
				hang := func(ctx context.Context, _ *redlock.Lease) error {
					if test.ignoresContext {
						ctx = running
					}
					<-ctx.Done()
					returned.Store(true)
					return ctx.Err()
				}
				succeed := func(context.Context, *redlock.Lease) error {
					tookOver.Store(true)
					return nil
				}
				startHost := func(job jobFunc) {
					locker := nodes.Locker(t, redlock.Config{MaxHold: test.maxHold})
					hosts.Go(func() { test.recipe(running, locker, job) })
				}

				startHost(hang)
				time.Sleep(limit - 2*time.Second)
				startHost(succeed)
				time.Sleep(time.Second)
				if returned.Load() || tookOver.Load() || len(logged) > 0 {
					t.Fatalf("before the limit: returned = %v, takeover = %v, %d log lines", returned.Load(), tookOver.Load(), len(logged))
				}

				time.Sleep(4 * time.Minute) // past MaxHold, the TTL and a tick of gocron
				startHost(succeed)          // Once does not wait, so it needs another tick
				time.Sleep(time.Second)
				if got := tookOver.Load(); got != test.wantTakeover {
					t.Errorf("another host ran the job = %v, want %v", got, test.wantTakeover)
				}
				if got, want := returned.Load(), !test.ignoresContext; got != want {
					t.Errorf("the hung job returned = %v, want %v", got, want)
				}
				if len(logged) == 0 {
					t.Fatal("nothing was logged")
				}
				if line := <-logged; !strings.Contains(line, "ERROR job timed out") {
					t.Errorf("logged %q, want the timeout", line)
				}
			})
		})
	}
}
