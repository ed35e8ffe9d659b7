package jobs_test

import (
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/bubble"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/jobs"
)

// wantLongerHold checks that a call of Once fails at once because of an earlier run's hold.
func wantLongerHold(t *testing.T, l *redlock.Locker) {
	t.Helper()
	begun := time.Now()
	err := jobs.Once(t.Context(), l, "job", hold, succeed)
	looksRoutine := redlock.Ran(err) || errors.Is(err, jobs.ErrSkipped) || errors.Is(err, redlock.ErrHeld)
	if looksRoutine || !errors.Is(err, redlock.ErrInvalid) || !strings.Contains(err.Error(), "redlock free") || time.Since(begun) > 0 {
		t.Errorf("Once = %v after %v, want ErrInvalid with advice at once", err, time.Since(begun))
	}
}

func TestOnceFailsIfOnlyLongerHoldBlocksTick(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, begun := newCluster(3), time.Now()
		h := c.host(t, redlock.Config{})
		caller(jobs.Once).want(t, h, "ran")
		time.Sleep(hold - time.Millisecond)
		wantOutcome(t, h.Locker, "skipped")
		for _, n := range c { // the failing calls keep the record too
			time.Sleep(quarantine)
			wantLongerHold(t, h.Locker)
			wantLongerHold(t, h.WithMaxWait(time.Minute))
			n.Restart(false)
		}
		time.Sleep(time.Until(begun.Add(time.Hour - time.Second)))
		wantLongerHold(t, h.Locker)
		time.Sleep(2 * time.Second) // so soon that it would count as a retry after an outage
		wantOutcome(t, h.Locker, "ran")
	})
}

func TestOnceSkipsWhileRunWithLongerHoldContinues(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newCluster(3)
		a, b := c.host(t, redlock.Config{}), c.host(t, redlock.Config{})
		var run sync.WaitGroup
		run.Go(func() { wantResult(t, jobs.Once(t.Context(), a.Locker, "job", day, sleepFor(3*hold)), "ran") })
		time.Sleep(2 * hold)
		wantOutcome(t, b.Locker, "skipped")
		run.Wait()
		time.Sleep(time.Second)
		wantLongerHold(t, b.Locker)
	})
}

func TestOnceComparesHoldsAtStartOfItsWait(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		h := newCluster(3).host(t, redlock.Config{})
		caller(jobs.Once).want(t, h, "ran")
		h.cutOff(true)
		time.AfterFunc(2*hold, func() { h.cutOff(false) })
		wantOutcome(t, h.WithMaxWait(3*hold), "skipped")
	})
}

func TestOnceTakesRoundedHoldForItsOwn(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const odd = hold + 100*time.Microsecond
		h := newCluster(1).host(t, redlock.Config{})
		wantResult(t, jobs.Once(t.Context(), h.Locker, "job", odd, succeed), "ran")
		time.Sleep(hold - time.Millisecond)
		for range 30 {
			if err := jobs.Once(t.Context(), h.Locker, "job", odd, succeed); errors.Is(err, redlock.ErrInvalid) {
				t.Fatal(err)
			}
			time.Sleep(100 * time.Microsecond)
		}
	})
}
