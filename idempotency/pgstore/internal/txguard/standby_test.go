package txguard_test

import (
	"context"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/internal/txscope"
)

func TestReplayNamesStandbyEvenIfDriverHangs(t *testing.T) {
	testTurns(t, 1, func(t *testing.T, f *turnFixture) {
		f.db.awaitStandby = sleepFor(time.Minute)
		err := operate(t.Context(), f.guard, succeed)
		wantError(t, err, idempotency.ErrStoreUnavailable)
		wantError(t, err, txscope.ErrNotReplicated)
		wantError(t, f.guard.Wait(context.Background()), nil)
		f.db.awaitStandby = nil
		f.start(2, time.Second)
		f.db.wantOpen(t, 1) // no turn was lost or gained
	})
}

func TestReplaysKeepHalfOfTurnsWhileStandbyIsDown(t *testing.T) {
	for conns, want := range map[int32]int32{0: 12, 2: 1, 5: 2, 16: 7} {
		testTurns(t, conns, func(t *testing.T, f *turnFixture) {
			f.db.awaitStandby = awaitCancel
			f.start(12, 0)
			time.Sleep(1100 * time.Millisecond)
			f.db.wantOpen(t, want)
			if got := f.failures.Load(); got != 12-want {
				t.Errorf("%d replays have given up, want %d", got, 12-want)
			}
		})
	}
}

func TestReplaysUseEveryTurnOnceStandbyIsBack(t *testing.T) {
	testTurns(t, 5, func(t *testing.T, f *turnFixture) {
		f.db.awaitStandby = awaitCancel
		f.start(12, 0)
		f.calls.Wait()
		f.db.awaitStandby = sleepFor(100 * time.Millisecond)
		begun := time.Now()
		for range 40 {
			// The fake has no response to replay.
			f.calls.Go(func() { wantError(t, operate(t.Context(), f.guard, succeed), idempotency.ErrNotReplayable) })
		}
		f.calls.Wait()
		wantElapsed(t, begun, time.Second)
	})
}
