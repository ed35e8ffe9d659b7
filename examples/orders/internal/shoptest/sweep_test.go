package shoptest

import (
	"errors"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/internal/harness/bubble"
)

func TestWorkSweepsEveryMinute(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newShop(t, testConfig(t))
		go s.Work(t.Context())
		for range 3 {
			key := claimAndCrash(t, s, "req-001")
			time.Sleep(61 * time.Second)
			if record, err := s.Records.Get(t.Context(), key); !errors.Is(err, idempotency.ErrNotFound) {
				t.Fatalf("the record is %v (%v), want it freed", record.State, err)
			}
		}
	})
}
