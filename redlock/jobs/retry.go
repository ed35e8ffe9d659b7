package jobs

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/quorumlock/quorumlock/internal/jobcall"
	"github.com/quorumlock/quorumlock/redlock"
)

// A tryFunc makes one attempt to run a job. wait is ctx with the Locker's wait limit, which
// must not end the attempt once a quorum has replied: other hosts may by then have left the
// job to this one.
type tryFunc func(ctx, wait context.Context) error

// tryThroughOutages repeats try for as long as it fails because of the nodes, and neither ctx
// nor the wait limit has ended. pause returns the delay after the nth failure.
func (j *job) tryThroughOutages(ctx context.Context, try tryFunc, pause func(n int) time.Duration) error {
	wait, stop := j.waitLimit.LimitWait(ctx)
	defer stop()
	var outage error
	for n := 0; ; n++ {
		switch err := try(ctx, wait); {
		case redlock.Ran(err), errors.Is(err, redlock.ErrHeld), errors.Is(err, jobcall.ErrUnknown):
			return err
		case ctx.Err() != nil, errors.Is(err, redlock.ErrClosed):
			if outage == nil {
				return err
			}
		case wait.Err() != nil && outage != nil && !isAcquireError(err):
			// The limit has cut a reading short, which says less than the previous failure.
		case wait.Err() != nil && errors.Is(err, redlock.ErrNoQuorum):
			return err
		default:
			outage = err
		}
		switch err := j.access.Sleep(wait, pause(n)); {
		case err == nil:
		case ctx.Err() != nil, errors.Is(err, redlock.ErrClosed):
			return fmt.Errorf("jobs: %w: %w", err, outage)
		default: // the outage may have shown as a lost or slow lease
			return fmt.Errorf("jobs: %w: %w%.0w", err, outage, redlock.ErrNoQuorum)
		}
	}
}

func isAcquireError(err error) bool {
	failure, ok := errors.AsType[*redlock.AttemptError](err)
	return ok && failure.Op == "acquire"
}
