package jobs_test

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/fence"
	"github.com/quorumlock/quorumlock/internal/harness/bubble"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/jobs"
	"github.com/quorumlock/quorumlock/redlocktest"
)

func startElector(t *testing.T, l *redlock.Locker, lead func(context.Context, *redlock.Lease)) *jobs.Elector {
	t.Helper()
	e, err := jobs.StartElector(context.Background(), l, "leader", lead)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(e.Stop)
	return e
}

func wantLeader(t *testing.T, e *jobs.Elector, leads bool) {
	t.Helper()
	want := jobs.ErrNotLeader
	if leads {
		want = nil
	}
	if err := e.IsLeader(t.Context()); !errors.Is(err, want) {
		t.Errorf("IsLeader = %v, want %v", err, want)
	}
	if err := e.Do(t.Context(), succeed); !errors.Is(err, want) {
		t.Errorf("Do = %v, want %v", err, want)
	}
}

func TestElectorsLeadOneAtATimeThroughOutages(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		nodes := redlocktest.NewNodes(3)
		var leaders, terms atomic.Int32
		var last atomic.Int64
		for range 3 {
			startElector(t, nodes.Locker(t, redlock.Config{Fenced: true}), func(ctx context.Context, lease *redlock.Lease) {
				defer leaders.Add(-1)
				if n, before := leaders.Add(1), fence.Token(last.Swap(int64(lease.Fence()))); n != 1 || lease.Fence() <= before {
					t.Errorf("%d leaders; fencing token %d after %d", n, lease.Fence(), before)
				}
				terms.Add(1)
				<-ctx.Done()
			})
		}
		check := func(wantLeaders, wantTerms int32) {
			t.Helper()
			time.Sleep(15 * time.Second)
			if leaders.Load() != wantLeaders || terms.Load() != wantTerms {
				t.Errorf("%d leaders after %d terms, want %d after %d", leaders.Load(), terms.Load(), wantLeaders, wantTerms)
			}
		}
		// The first leader may have won only two nodes. It survives the loss of
		// any node once a renewal has set its key on the third.
		check(1, 1)
		for term := int32(1); term <= 3; term++ {
			nodes[0].Down()
			check(1, term)
			nodes[1].Down()
			check(0, term)
			nodes[0].Up()
			nodes[1].Up()
			check(1, term+1)
		}
	})
}

func TestElectorStartsDuringOutage(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		nodes := redlocktest.NewNodes(1)
		nodes[0].Down()
		e := startElector(t, nodes.Locker(t, redlock.Config{}), nil)
		wantLeader(t, e, false)
		nodes[0].Up()
		time.Sleep(time.Second)
		wantLeader(t, e, true)
	})
}

func TestElectorResignsAfterWorkHasReturned(t *testing.T) {
	const cleanup = time.Minute // several TTLs, so the lease must still be renewed
	work := func(ctx context.Context, _ *redlock.Lease) error {
		<-ctx.Done()
		time.Sleep(cleanup)
		return nil
	}
	for _, via := range []string{"lead", "Do"} {
		t.Run(via, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				nodes := redlocktest.NewNodes(3)
				a := startElector(t, nodes.Locker(t, redlock.Config{}), func(ctx context.Context, lease *redlock.Lease) {
					<-ctx.Done()
					if via == "lead" {
						work(ctx, lease)
					}
				})
				b := startElector(t, nodes.Locker(t, redlock.Config{}), nil)
				wantLeader(t, a, true)
				var wg sync.WaitGroup
				if via == "Do" {
					wg.Go(func() {
						if err := a.Do(t.Context(), work); err != nil {
							t.Error(err)
						}
					})
				}
				synctest.Wait()
				wg.Go(func() {
					time.Sleep(cleanup - time.Second)
					wantLeader(t, a, false)
					wantLeader(t, b, false)
				})
				start := time.Now()
				a.Stop()
				if time.Since(start) != cleanup {
					t.Errorf("Stop took %v, want %v", time.Since(start), cleanup)
				}
				wg.Wait()
				time.Sleep(300 * time.Millisecond) // one backoff, far less than the TTL
				wantLeader(t, a, false)
				wantLeader(t, b, true)
			})
		})
	}
}

func TestElectorYieldsWhenLeadReturns(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		nodes := redlocktest.NewNodes(3)
		var terms atomic.Int32
		startElector(t, nodes.Locker(t, redlock.Config{}), func(context.Context, *redlock.Lease) { terms.Add(1) })
		time.Sleep(4500 * time.Millisecond)
		b := startElector(t, nodes.Locker(t, redlock.Config{}), nil)
		time.Sleep(time.Minute)
		wantLeader(t, b, true)
		if terms.Load() != 5 {
			t.Errorf("got %d terms, want one per second until another process took over", terms.Load())
		}
	})
}

func TestElectorDoReportsLostTerm(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		nodes := redlocktest.NewNodes(3)
		e := startElector(t, nodes.Locker(t, redlock.Config{}), nil)
		failed := errors.New("failed")
		err := e.Do(t.Context(), func(ctx context.Context, _ *redlock.Lease) error {
			nodes.Lose("leader")
			<-ctx.Done()
			if !errors.Is(context.Cause(ctx), redlock.ErrLost) {
				t.Errorf("cause = %v, want ErrLost", context.Cause(ctx))
			}
			time.Sleep(time.Minute)
			wantLeader(t, e, false) // no new term while old work runs
			return failed
		})
		if !errors.Is(err, failed) || !errors.Is(err, redlock.ErrLost) {
			t.Errorf("Do = %v, want its function's error and ErrLost", err)
		}
		time.Sleep(2 * time.Second)
		wantLeader(t, e, true)
	})
}

func TestIsLeaderFailsRightAfterSuspend(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := clock.NewSkewed(1)
		e := startElector(t, redlocktest.NewNodes(3).Locker(t, redlock.Config{Clock: c}), nil)
		wantLeader(t, e, true)
		synctest.Wait()
		c.Suspend(time.Minute)
		wantLeader(t, e, false)
	})
}

func TestElectorStopsWithContextOrLocker(t *testing.T) {
	for _, want := range []error{context.Canceled, redlock.ErrClosed} {
		bubble.Test(t, func(t *testing.T) {
			nodes := redlocktest.NewNodes(3)
			l := nodes.Locker(t, redlock.Config{})
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			var electors []*jobs.Elector // a leader and a candidate
			for range 2 {
				e, err := jobs.StartElector(ctx, l, "leader", nil)
				if err != nil {
					t.Fatal(err)
				}
				electors = append(electors, e)
			}
			if want == context.Canceled {
				cancel()
			} else if err := l.Close(t.Context()); err != nil {
				t.Error(err)
			}
			time.Sleep(2 * time.Second)
			for _, e := range electors {
				wantLeader(t, e, false)
			}
			if _, err := jobs.StartElector(ctx, l, "leader", nil); !errors.Is(err, want) {
				t.Errorf("StartElector = %v, want %v", err, want)
			}
			wantLeader(t, startElector(t, nodes.Locker(t, redlock.Config{}), nil), true)
		})
	}
}

func TestStartElectorRejectsInvalidKey(t *testing.T) {
	if _, err := jobs.StartElector(t.Context(), redlocktest.New(t), "", nil); !errors.Is(err, redlock.ErrInvalid) {
		t.Errorf("StartElector = %v, want ErrInvalid", err)
	}
}

func TestElectorSaysWhyItDoesNotLead(t *testing.T) {
	for _, fair := range []bool{false, true} {
		bubble.Test(t, func(t *testing.T) {
			c := newCluster(3)
			first := startElector(t, c.host(t, redlock.Config{Name: "host-a", Fair: fair}).Locker, nil)
			h := c.host(t, redlock.Config{Fair: fair})
			e := startElector(t, h.Locker, nil)
			check := func(want error, text string) {
				t.Helper()
				for _, err := range []error{e.IsLeader(t.Context()), e.Do(t.Context(), succeed)} {
					if !errors.Is(err, jobs.ErrNotLeader) || !errors.Is(err, want) || !strings.Contains(err.Error(), text) {
						t.Errorf("Fair %t: got %v, want ErrNotLeader with %v and %q", fair, err, want, text)
					}
				}
			}
			check(redlock.ErrHeld, "host-a")
			h.cutOff(true)
			time.Sleep(10 * time.Second)
			check(redlock.ErrNoQuorum, "no route to the node")
			first.Stop()
			startElector(t, c.host(t, redlock.Config{Name: "host-b", Fair: fair}).Locker, nil)
			h.cutOff(false)
			time.Sleep(10 * time.Second)
			check(redlock.ErrHeld, "host-b")
			e.Stop()
			check(jobs.ErrNotLeader, "stopped")
		})
	}
}

func TestCutOffLeaderStopsBeforeSuccessorStarts(t *testing.T) {
	for _, heals := range []bool{false, true} {
		bubble.Test(t, func(t *testing.T) {
			c, cfg := newCluster(3), redlock.Config{TTL: 15 * time.Second, Notice: 5 * time.Second}
			old := c.host(t, cfg)
			var leaders, terms atomic.Int32
			lead := func(ctx context.Context, _ *redlock.Lease) {
				defer leaders.Add(-1)
				terms.Add(1)
				if leaders.Add(1) > 1 {
					t.Error("the successor started while the leader was shutting down")
				}
				<-ctx.Done()
				old.cutOff(!heals) // even then, the key must stay
				time.Sleep(cfg.Notice)
			}
			startElector(t, old.Locker, lead)
			startElector(t, c.host(t, cfg).Locker, lead)
			time.Sleep(time.Minute)
			old.cutOff(true)
			time.Sleep(time.Minute)
			if terms.Load() != 2 {
				t.Errorf("got %d terms, want 2", terms.Load())
			}
		})
	}
}
