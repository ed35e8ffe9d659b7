// Package storecall makes a guard's calls to its store. It limits their time even if a client
// ignores contexts, retries and traces them, and counts those in progress for Guard.Wait.
package storecall

import (
	"context"
	"time"

	"github.com/quorumlock/quorumlock/clock"
)

// A Caller makes store calls. A copy may have other settings, and shares the Tracker.
type Caller struct {
	*Tracker
	Clock clock.Clock

	// Grace is how long to keep waiting for a call after its context is done, so that a store that
	// honors contexts can return its own result.
	Grace time.Duration

	// Trace reports a finished call.
	Trace func(ctx context.Context, operation, step string, tries int, elapsed time.Duration, err error)
}
