package shop

import (
	"context"
	"time"
)

const (
	sweepInterval = time.Minute // time between sweeps, and the timeout of each
	sweepLimit    = 1000        // most records that one sweep reconciles
)

// sweepRecords reconciles interrupted orders that no client retries, until ctx is canceled.
func (s *Shop) sweepRecords(ctx context.Context) {
	for ctx.Err() == nil {
		once, cancel := context.WithTimeout(ctx, sweepInterval)
		_, err := s.guard.Sweep(once, sweepLimit)
		cancel()
		if err != nil && ctx.Err() == nil {
			s.Log.Error("sweep idempotency records", "err", err)
		}
		select {
		case <-ctx.Done():
		case <-time.After(sweepInterval):
		}
	}
}
