package jobs_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/bubble"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/jobs"
	"github.com/quorumlock/quorumlock/redlocktest"
)

const hold = 20 * time.Second

func succeed(context.Context, *redlock.Lease) error { return nil }

// outcome classifies a result of Once.
func outcome(err error) string {
	switch skipped := errors.Is(err, jobs.ErrSkipped); {
	case redlock.Ran(err):
		return "ran"
	case skipped && errors.Is(err, redlock.ErrHeld) && !errors.Is(err, redlock.ErrNoQuorum):
		return "skipped"
	case !skipped && errors.Is(err, redlock.ErrNoQuorum) && !errors.Is(err, redlock.ErrHeld):
		return "outage"
	}
	return err.Error()
}

func wantOutcome(t *testing.T, l *redlock.Locker, want string) {
	t.Helper()
	called := false
	err := jobs.Once(t.Context(), l, "job", hold, func(context.Context, *redlock.Lease) error {
		called = true
		return nil
	})
	if outcome(err) != want || called != (want == "ran") {
		t.Errorf("Once = %v, called = %v; want %s", err, called, want)
	}
}

func TestOnceRunsEachTickOnceDespiteClockSkew(t *testing.T) {
	for _, cfg := range []redlock.Config{{}, {Fenced: true}, {Fenced: true, KeyPrefix: "{a}:"}} {
		bubble.Test(t, func(t *testing.T) {
			nodes := redlocktest.NewNodes(3)
			var runs [5]atomic.Int32
			var hosts sync.WaitGroup
			for _, behind := range []time.Duration{0, 0, time.Second, hold - time.Second} {
				l, first := nodes.Locker(t, cfg), time.Now().Add(behind)
				hosts.Go(func() {
					for tick := range runs {
						time.Sleep(time.Until(first.Add(time.Duration(tick) * time.Minute)))
						err := jobs.Once(t.Context(), l, "job", hold, func(_ context.Context, lease *redlock.Lease) error {
							runs[tick].Add(1)
							if cfg.Fenced != (lease.Fence() != 0) || lease.Key() != "job" {
								t.Errorf("%+v: got %v with fencing token %d", cfg, lease, lease.Fence())
							}
							return nil
						})
						if err != nil && outcome(err) != "skipped" {
							t.Error(err)
						}
					}
				})
			}
			hosts.Wait()
			for tick := range runs {
				if n := runs[tick].Load(); n != 1 {
					t.Errorf("%+v: tick %d ran %d times", cfg, tick, n)
				}
			}
		})
	}
}

func TestOnceLeavesHoldToNodes(t *testing.T) {
	failed := errors.New("failed")
	for _, result := range []error{nil, failed} {
		bubble.Test(t, func(t *testing.T) {
			nodes := redlocktest.NewNodes(3)
			a, b, start := nodes.Locker(t, redlock.Config{}), nodes.Locker(t, redlock.Config{}), time.Now()
			err := jobs.Once(t.Context(), a, "job", hold, func(context.Context, *redlock.Lease) error {
				time.Sleep(hold / 2) // long enough for renewals, which must not prolong the hold
				return result
			})
			if err != result || time.Since(start) != hold/2 {
				t.Errorf("Once = %v after %v, want %v as soon as the job returns", err, time.Since(start), result)
			}
			wantOutcome(t, a, "skipped")
			if err := a.Close(t.Context()); err != nil {
				t.Fatal(err)
			}
			if seen, err := b.Inspect(t.Context(), "job"); err != nil || seen.Held {
				t.Errorf("the lock is %v, error %v; want it released", seen, err)
			}
			time.Sleep(time.Until(start.Add(hold - time.Millisecond)))
			wantOutcome(t, b, "skipped")
			time.Sleep(3 * time.Millisecond)
			wantOutcome(t, b, "ran")
		})
	}
}

func TestOnceSkipsWhileEarlierRunContinues(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		nodes := redlocktest.NewNodes(3)
		a, b := nodes.Locker(t, redlock.Config{Name: "host-a"}), nodes.Locker(t, redlock.Config{})
		err := jobs.Once(t.Context(), a, "job", hold, func(context.Context, *redlock.Lease) error {
			time.Sleep(5 * hold)
			if err := jobs.Once(t.Context(), b, "job", hold, succeed); outcome(err) != "skipped" || !strings.Contains(err.Error(), "host-a") {
				t.Errorf("Once = %v, want ErrSkipped with the holder's name", err)
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		wantOutcome(t, b, "ran") // the skipped call has left no hold
	})
}

func TestOnceDistinguishesOutageFromSkip(t *testing.T) {
	for name, fault := range map[string]func(*redlocktest.Node){
		"down":    (*redlocktest.Node).Down,
		"restart": (*redlocktest.Node).Wipe,
		"hang":    func(n *redlocktest.Node) { n.Slow(time.Minute) },
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				nodes := redlocktest.NewNodes(3)
				a, b := nodes.Locker(t, redlock.Config{}), nodes.Locker(t, redlock.Config{})
				synctest.Wait()
				fault(nodes[0])
				time.Sleep(time.Second)
				wantOutcome(t, a, "ran")
				wantOutcome(t, b, "skipped")
				time.Sleep(hold + time.Second)
				fault(nodes[1])
				time.Sleep(time.Second)
				wantOutcome(t, a, "outage")
			})
		})
	}
}

func TestOnceGivesUpTickIfLockIsUnavailable(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		nodes := redlocktest.NewNodes(3)
		a := nodes.Locker(t, redlock.Config{Trace: &redlock.Trace{Acquired: func(e redlock.AcquireEvent) {
			if e.Key == "job:hold" {
				nodes[0].Down()
				nodes[1].Down()
			}
		}}})
		wantOutcome(t, a, "outage")
		nodes[0].Up()
		nodes[1].Up()
		time.Sleep(time.Second)
		wantOutcome(t, nodes.Locker(t, redlock.Config{}), "ran")
	})
}

func TestOnceDoesNotRunAfterLosingItsClaim(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		nodes := redlocktest.NewNodes(3)
		b := nodes.Locker(t, redlock.Config{})
		paused := nodes.Locker(t, redlock.Config{Trace: &redlock.Trace{Acquired: func(e redlock.AcquireEvent) {
			if e.Key == "job:hold" {
				time.Sleep(hold + time.Second)
				wantOutcome(t, b, "ran")
			}
		}}})
		err := jobs.Once(t.Context(), paused, "job", hold, func(context.Context, *redlock.Lease) error {
			t.Error("the job ran twice")
			return nil
		})
		if redlock.Ran(err) || !errors.Is(err, redlock.ErrLost) {
			t.Errorf("Once = %v, want ErrLost without a run", err)
		}
	})
}

func TestOnceReportsLostLock(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		nodes := redlocktest.NewNodes(3)
		err := jobs.Once(t.Context(), nodes.Locker(t, redlock.Config{}), "job", hold, func(ctx context.Context, _ *redlock.Lease) error {
			nodes.Lose("job")
			<-ctx.Done()
			return nil
		})
		if !redlock.Ran(err) || !errors.Is(err, redlock.ErrLost) {
			t.Errorf("Once = %v, want ErrLost after a run", err)
		}
	})
}

// splitTick gives the hold key on each node to a different lease, as simultaneous
// claims do, and returns the leases. Only a Locker with BestEffort may list one of three nodes.
func splitTick(t *testing.T, nodes redlocktest.Nodes, ttl time.Duration) (leases []*redlock.Lease) {
	for i := range nodes {
		lease, err := nodes[i:i+1].Locker(t, redlock.Config{TTL: ttl, BestEffort: true}).TryAcquire(t.Context(), "job:hold")
		if err != nil {
			t.Fatal(err)
		}
		leases = append(leases, lease)
	}
	return leases
}

func TestOnceRetriesUnresolvedSplitVote(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		nodes := redlocktest.NewNodes(3)
		competitors := splitTick(t, nodes, hold)
		l := nodes.Locker(t, redlock.Config{Trace: &redlock.Trace{Acquired: func(e redlock.AcquireEvent) {
			if errors.Is(e.Err, redlock.ErrHeld) { // the competitors give up too
				for _, lease := range competitors {
					lease.Release(t.Context())
				}
			}
		}}})
		wantOutcome(t, l, "ran")
	})
}

func TestOnceDoesNotWaitForKeysWithoutMajority(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		nodes := redlocktest.NewNodes(3)
		splitTick(t, nodes, 3*time.Second)
		wantOutcome(t, nodes.Locker(t, redlock.Config{}), "outage")
	})
}

func TestOnceRejectsInvalidCalls(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l := redlocktest.New(t)
		canceled, cancel := context.WithCancel(t.Context())
		cancel()
		for _, test := range []struct {
			err  error
			want error
			text string
		}{
			{jobs.Once(t.Context(), l, "", hold, succeed), redlock.ErrInvalid, "jobs: key is empty"},
			{jobs.Once(t.Context(), l, strings.Repeat("k", 1020), hold, succeed), redlock.ErrInvalid, `key has 1020 bytes including Config.KeyPrefix: the limit is 1019, because the suffix ":hold" is added`},
			{jobs.Once(t.Context(), l, strings.Repeat("k", 2000), hold, succeed), redlock.ErrInvalid, "the limit is 1019"},
			{jobs.Ensure(t.Context(), l, strings.Repeat("k", 2000), hold, succeed), redlock.ErrInvalid, "the limit is 1024"},
			{jobs.Once(t.Context(), l, "job", hold, nil), redlock.ErrInvalid, "jobs: function is nil"},
			{jobs.Once(t.Context(), l, "job", 0, succeed), redlock.ErrInvalid, "hold"},
			{jobs.Once(t.Context(), l, "job", 99*time.Millisecond, succeed), redlock.ErrInvalid, "between 100ms and 32 days"},
			{jobs.Once(t.Context(), l, "job", 32*day+1, succeed), redlock.ErrInvalid, "between 100ms and 32 days"},
			{jobs.Once(canceled, l, "job", hold, succeed), context.Canceled, ""},
		} {
			if !errors.Is(test.err, test.want) || redlock.Ran(test.err) || !strings.Contains(fmt.Sprint(test.err), test.text) {
				t.Errorf("Once = %v, want %v with %q", test.err, test.want, test.text)
			}
		}
		wantOutcome(t, l, "ran")
		l.Close(t.Context())
		if err := jobs.Once(t.Context(), l, "other", hold, succeed); !errors.Is(err, redlock.ErrClosed) {
			t.Errorf("Once = %v, want ErrClosed", err)
		}
	})
}

func TestOnceDoesNotTakeFailedAttemptForClaim(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		nodes := redlocktest.NewNodes(3)
		var attempt *redlock.Lease
		l := nodes.Locker(t, redlock.Config{Trace: &redlock.Trace{Acquired: func(redlock.AcquireEvent) { attempt.Release(t.Context()) }}})
		synctest.Wait()
		nodes[0].Wipe()
		nodes[2].Down()
		time.Sleep(time.Second)
		// This lease has the same keys as an attempt that is about to be undone. Only
		// BestEffort lets it count the quarantined node.
		attempt, err := nodes.Locker(t, redlock.Config{BestEffort: true}).TryAcquire(t.Context(), "job:hold")
		if err != nil {
			t.Fatal(err)
		}
		wantOutcome(t, l, "outage")
	})
}
