package idempotency_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/internal/guardaccess"
)

func TestReplayNamesStandbyEvenIfDriverHangs(t *testing.T) {
	testTurns(t, 1, func(t *testing.T, f *turnFixture) {
		f.db.awaitStandby = sleepFor(time.Minute)
		err := operate(t.Context(), f.guard, succeed)
		wantError(t, err, idempotency.ErrStoreUnavailable)
		wantError(t, err, guardaccess.ErrNotReplicated)
		wantError(t, f.guard.Wait(context.Background()), nil)
		f.db.awaitStandby = nil
		f.start(2, time.Second)
		f.db.wantOpen(t, 1) // no turn was lost or gained
	})
}

func TestReplaysWithoutStandbyUseHalfOfTurns(t *testing.T) {
	for conns, want := range map[int32]int32{0: 12, 1: 1, 2: 1, 5: 2, 16: 7} {
		testTurns(t, conns, func(t *testing.T, f *turnFixture) {
			f.db.awaitStandby = awaitCancel
			f.start(12, 0)
			f.db.wantOpen(t, want)
			f.wantFailures(t, 12)
		})
	}
}

func TestPostponedReplaysEachWaitForStandby(t *testing.T) {
	testTurns(t, 5, func(t *testing.T, f *turnFixture) {
		var waits atomic.Int32
		f.db.awaitStandby = func(context.Context) error {
			waits.Add(1)
			time.Sleep(100 * time.Millisecond)
			return nil
		}
		for range 40 {
			// The fake has no response to replay.
			f.calls.Go(func() { wantError(t, operate(t.Context(), f.guard, succeed), idempotency.ErrNotReplayable) })
		}
		f.calls.Wait()
		if got := waits.Load(); got != 40 {
			t.Errorf("%d replays waited for the standby, want 40", got)
		}
	})
}

func TestPostponedReplayEndsWithItsCaller(t *testing.T) {
	testTurns(t, 2, func(t *testing.T, f *turnFixture) {
		f.db.awaitStandby = awaitCancel
		f.start(1, 0)
		begun := time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		wantError(t, operate(ctx, f.guard, succeed), guardaccess.ErrNotReplicated)
		wantElapsed(t, begun, time.Second)
	})
}
