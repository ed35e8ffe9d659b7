package redlock_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/bubble"
	"github.com/quorumlock/quorumlock/redlock"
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
