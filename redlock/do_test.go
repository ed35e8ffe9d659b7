package redlock_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/bubble"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/jobs"
	"github.com/quorumlock/quorumlock/redlocktest"
)

func TestTryDoRunsImmediatelyOrFails(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		locker := redlocktest.New(t)
		broken := errors.New("broken")
		runs := 0
		err := locker.TryDo(t.Context(), "report", func(ctx context.Context, lease *redlock.Lease) error {
			runs++
			time.Sleep(time.Minute) // outlast the TTL to require renewal
			if err := locker.TryDo(t.Context(), "report", func(context.Context, *redlock.Lease) error { runs++; return nil }); !errors.Is(err, redlock.ErrHeld) {
				t.Errorf("TryDo while held: got %v, want ErrHeld", err)
			}
			return errors.Join(ctx.Err(), broken)
		})
		if !errors.Is(err, broken) || errors.Is(err, context.Canceled) || runs != 1 {
			t.Errorf("got %d runs and %v, want 1 run and only the function's error", runs, err)
		}
		if err := locker.TryDo(t.Context(), "report", nil); !errors.Is(err, redlock.ErrInvalid) {
			t.Errorf("TryDo with a nil function: got %v, want ErrInvalid", err)
		}
		if lease, err := locker.TryAcquire(t.Context(), "report"); err != nil {
			t.Errorf("TryAcquire after TryDo: %v", err)
		} else if err := lease.Release(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

func TestDoReportsLossThatOwnReleaseFinds(t *testing.T) {
	type work = func(context.Context, *redlock.Lease) error
	forms := map[string]func(context.Context, *redlock.Locker, work) error{
		"Do":       func(ctx context.Context, l *redlock.Locker, fn work) error { return l.Do(ctx, "k", fn) },
		"TryDo":    func(ctx context.Context, l *redlock.Locker, fn work) error { return l.TryDo(ctx, "k", fn) },
		"DoShared": func(ctx context.Context, l *redlock.Locker, fn work) error { return l.DoShared(ctx, "k", fn) },
		"DoSlot":   func(ctx context.Context, l *redlock.Locker, fn work) error { return l.DoSlot(ctx, "k", 2, fn) },
		"DoAll": func(ctx context.Context, l *redlock.Locker, fn work) error {
			return l.DoAll(ctx, []string{"a", "k"}, func(ctx context.Context, leases redlock.Leases) error { return fn(ctx, leases["k"]) })
		},
		"Once": func(ctx context.Context, l *redlock.Locker, fn work) error {
			return jobs.Once(ctx, l, "k", time.Hour, fn)
		},
		"Ensure": func(ctx context.Context, l *redlock.Locker, fn work) error {
			return jobs.Ensure(ctx, l, "k", time.Hour, fn)
		},
	}
	for name, do := range forms {
		for _, order := range []string{"lose, release", "lose, release in background", "release, lose"} {
			bubble.Test(t, func(t *testing.T) {
				nodes := redlocktest.NewNodes(3)
				for _, n := range nodes {
					n.Slow(10 * time.Millisecond)
				}
				err := do(t.Context(), nodes.Locker(t, redlock.Config{Fair: true}), func(ctx context.Context, lease *redlock.Lease) error {
					time.Sleep(time.Second)
					for step := range strings.SplitSeq(order, ", ") {
						switch step {
						case "lose":
							nodes.Lose(lease.Key())
						case "release":
							lease.Release(ctx)
						default:
							go lease.Release(ctx)
							<-ctx.Done()
						}
					}
					return nil
				})
				lost := strings.HasPrefix(order, "lose")
				if lost != errors.Is(err, redlock.ErrLost) || lost == (err == nil) || errors.Is(err, redlock.ErrReleased) || !redlock.Ran(err) {
					t.Errorf("%s, %s: got %v", name, order, err)
				}
			})
		}
	}
}
