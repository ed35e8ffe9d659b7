package redlock_test

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/harness/bubble"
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

// renewalsDuring runs work under a lock with a TTL of 10 s, and holds the lock for 30 s more.
// It returns the times of the renewals, and the error of Do.
func renewalsDuring(t *testing.T, notice time.Duration, work func(context.Context, *redlock.Lease) error) (times []time.Duration, err error) {
	bubble.Test(t, func(t *testing.T) {
		var mu sync.Mutex
		var start time.Time
		trace := &redlock.Trace{Extended: func(e redlock.ExtendEvent) {
			mu.Lock()
			defer mu.Unlock()
			if e.Renewal {
				times = append(times, time.Since(start))
			}
		}}
		l := redlocktest.NewNodes(3).Locker(t, redlock.Config{TTL: 10 * time.Second, Notice: notice, Trace: trace})
		start = time.Now()
		err = l.Do(t.Context(), "k", func(ctx context.Context, lease *redlock.Lease) error {
			defer time.Sleep(30 * time.Second)
			return work(ctx, lease)
		})
	})
	return times, err
}

func extendAfterThreeSeconds(ttl time.Duration) func(context.Context, *redlock.Lease) error {
	return func(ctx context.Context, lease *redlock.Lease) error {
		time.Sleep(3 * time.Second)
		return lease.Extend(ctx, ttl)
	}
}

func TestShortExtendKeepsRenewalBeforeNotice(t *testing.T) {
	for ttl := 6 * time.Second; ttl <= 11*time.Second; ttl += time.Second / 2 {
		if _, err := renewalsDuring(t, 5*time.Second, extendAfterThreeSeconds(ttl)); err != nil {
			t.Errorf("Extend(%v): %v", ttl, err)
		}
	}
}

func TestShortExtendCausesNoBusyLoop(t *testing.T) {
	for _, notice := range []time.Duration{0, 4 * time.Second, 5 * time.Second} {
		for _, ttl := range []time.Duration{10 * time.Millisecond, 5 * time.Second, 7 * time.Second, 8 * time.Second} {
			if times, _ := renewalsDuring(t, notice, extendAfterThreeSeconds(ttl)); len(times) > 10 {
				t.Errorf("Notice %v, Extend(%v): %d renewals in 33 s", notice, ttl, len(times))
			}
		}
	}
}

func TestNoticeDoesNotMoveRenewals(t *testing.T) {
	const period = 9898 * time.Millisecond / 3 // the TTL less drift
	for notice := time.Duration(0); notice <= 5*time.Second; notice += time.Second / 2 {
		times, err := renewalsDuring(t, notice, func(context.Context, *redlock.Lease) error { return nil })
		if err != nil || len(times) != 9 || times[0] != period || times[8] != 9*period {
			t.Errorf("Notice %v: got %v and renewals at %v, want one every %v", notice, err, times, period)
		}
	}
}

func TestRenewalsAfterLongExtendAllowForDrift(t *testing.T) {
	for _, rate := range []float64{0.2, 0.3, 0.4, 0.6, 0.92} {
		renewals := make(chan time.Time, 1e5)
		bubble.Test(t, func(t *testing.T) {
			trace := &redlock.Trace{Extended: func(e redlock.ExtendEvent) {
				if e.Renewal {
					renewals <- time.Now()
				}
			}}
			lease := mustAcquire(t, connect(t, redlock.Config{Drift: clock.Drift{Rate: rate}, Trace: trace}, nearbyNodes(3)...), "k")
			lease.KeepAlive()
			err := lease.Extend(t.Context(), 20*time.Second)
			expiry := lease.Until()
			time.Sleep(30 * time.Second)
			if most := int(9 / (1 - rate)); err != nil || lease.Remaining() == 0 || len(renewals) > most {
				t.Fatalf("drift %v: got %v, %v left and %d renewals, want at most %d", rate, err, lease.Remaining(), len(renewals), most)
			}
			if lead := expiry.Sub(<-renewals).Round(10 * time.Millisecond); rate < 0.25 && lead != 6670*time.Millisecond {
				t.Errorf("drift %v: the first renewal came %v before the expiry, want two thirds of a TTL", rate, lead)
			}
		})
	}
}
