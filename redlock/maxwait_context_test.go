package redlock

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/bubble"
	"github.com/quorumlock/quorumlock/internal/harness/nodetest"
)

// AcquireAll releases the keys that it got on the way when it gives up.
func TestMaxWaitDoesNotReachReleasedHook(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(1)
		mem[0].Put("k", string(newToken()), time.Minute)
		releases := 0
		l := newLocker(t, nodes, Config{Trace: &Trace{Released: func(e ReleaseEvent) {
			releases++
			if e.Context != t.Context() {
				t.Errorf("the release of %q has the context %v, want the caller's", e.Key, e.Context)
			}
		}}})
		_, err := l.WithMaxWait(time.Second).AcquireAll(t.Context(), []string{"a", "k"})
		if !errors.Is(err, ErrHeld) || releases == 0 {
			t.Errorf("got %v after %d releases, want ErrHeld after at least one", err, releases)
		}
	})
}

// The panic may end the process, so the key must be gone before it reaches the caller.
func TestMaxWaitDoesNotCutReleaseShortIfHookPanics(t *testing.T) {
	const limit = 100 * time.Millisecond
	for name, do := range map[string]waitingWay{
		"Do": waitingWays["Do"],
		"DoAll": func(ctx context.Context, l *Locker, fn func(context.Context) error) error {
			return l.DoAll(ctx, []string{"k"}, func(ctx context.Context, _ Leases) error { return fn(ctx) })
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				mem, nodes := memNodes(1)
				l := newLocker(t, nodes, Config{NodeTimeout: time.Second, Trace: &Trace{Acquired: func(AcquireEvent) {
					mem[0].Set(func(b *nodetest.Behaviour) { b.Late = 2 * (limit + releaseGrace) })
					panic("hook")
				}}})
				defer func() {
					if got := recover(); got != "hook" {
						t.Errorf("recovered %v, want the hook's panic", got)
					}
					if mem[0].Holder("k") != "" {
						t.Error("the panic reached the caller before the release reached the node")
					}
				}()
				do(t.Context(), l.WithMaxWait(limit), noWork)
			})
		})
	}
}

// The limit and then the caller's context can both end before the call notices either.
func TestMaxWaitDoesNotReplaceCauseOfLaterCancellation(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(1)
		mem[0].Put("k", string(newToken()), time.Minute)
		cause := errors.New("client left")
		ctx, cancel := context.WithCancelCause(t.Context())
		defer cancel(nil)
		l := newLocker(t, nodes, Config{Backoff: func(int) time.Duration {
			time.Sleep(2 * time.Second)
			cancel(cause)
			return time.Millisecond
		}})
		_, err := l.WithMaxWait(time.Second).Acquire(ctx, "k")
		if !errors.Is(err, context.Canceled) || !errors.Is(err, cause) {
			t.Errorf("got %v, want the context's error and cause", err)
		}
		if errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v, which matches the deadline of the limit", err)
		}
	})
}
