package idempotency_test

import (
	"context"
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
