package redlock_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/bubble"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlocktest"
)

func TestNoticeEndsLeaseEarlyAndKeepsKey(t *testing.T) {
	const s = time.Second
	for _, test := range []struct{ notice, ttl, want time.Duration }{
		{0, 10 * s, 10 * time.Millisecond}, {1, 10 * s, 10 * time.Millisecond},
		{5 * s, 10 * s, 5 * s}, {4 * s, 30 * s, 4 * s}, {4 * s, 5 * s, 2 * s},
	} {
		bubble.Test(t, func(t *testing.T) {
			nodes := redlocktest.NewNodes(3)
			l, err := nodes.Locker(t, redlock.Config{Notice: test.notice}).WithTTL(test.ttl)
			if err != nil {
				t.Fatal(err)
			}
			lease, err := l.TryAcquire(t.Context(), "k")
			if err != nil {
				t.Fatal(err)
			}
			end := lease.Until()
			<-lease.Context().Done()
			if got, why := time.Until(end), context.Cause(lease.Context()); got != test.want || !errors.Is(why, redlock.ErrLost) {
				t.Errorf("%v: canceled %v before the end, with %v", test, got, why)
			}
			if _, err := l.Acquire(t.Context(), "k"); err != nil || time.Now().Before(end) {
				t.Errorf("%v: the next Acquire returned %v, %v before the end", test, err, time.Until(end))
			}
		})
	}
}

func TestLongestNoticeLeavesTimeForRenewalsAndSlots(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		nodes, results := redlocktest.NewNodes(3), make(chan error)
		for range 3 {
			l := nodes.Locker(t, redlock.Config{Notice: 5 * time.Second, Fair: true})
			go func() {
				results <- l.DoSlot(t.Context(), "k", 1, func(ctx context.Context, _ *redlock.Lease) error {
					time.Sleep(time.Minute)
					return ctx.Err()
				})
			}()
		}
		if err := errors.Join(<-results, <-results, <-results); err != nil {
			t.Error(err)
		}
	})
}

func TestNoticeMustLeaveTimeForRenewals(t *testing.T) {
	for _, cfg := range []redlock.Config{{Notice: -1}, {Notice: 5*time.Second + 1}, {Notice: 5 * time.Second, Drift: clock.Drift{Rate: 0.3}}} {
		if _, err := redlock.Dial([]string{"unix:///missing"}, cfg); !errors.Is(err, redlock.ErrInvalid) || !strings.Contains(err.Error(), "Config.Notice") {
			t.Errorf("Notice %v: got %v, want ErrInvalid", cfg.Notice, err)
		}
	}
}
