package redlock_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/bubble"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlocktest"
)

func TestSecondCloseReturnsFirstResultDespiteDoneContext(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l := redlocktest.NewNodes(3).Locker(t, redlock.Config{})
		ctx, cancel := context.WithCancel(t.Context())
		first := l.Close(ctx)
		cancel()
		for range 100 {
			if err := l.Close(ctx); err != first {
				t.Fatalf("got %v, want %v", err, first)
			}
		}
	})
}

func TestSecondCloseHonorsDeadlineWhileFirstRuns(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l := redlocktest.NewNodes(3).Locker(t, redlock.Config{})
		first := make(chan error)
		l.Do(t.Context(), "k", func(held context.Context, _ *redlock.Lease) error {
			go func() { first <- l.Close(t.Context()) }() // waits for this function
			<-held.Done()
			start := time.Now()
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			if err := l.Close(ctx); !errors.Is(err, context.DeadlineExceeded) || time.Since(start) != time.Second {
				t.Errorf("got %v after %v, want the deadline after 1s", err, time.Since(start))
			}
			return nil
		})
		if err := <-first; err != nil {
			t.Error(err)
		}
	})
}
