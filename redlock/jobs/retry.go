package jobs

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/quorumlock/quorumlock/internal/lockaccess/jobcall"
	"github.com/quorumlock/quorumlock/redlock"
)

// A tryFunc makes one attempt to run a job. wait is ctx with the Locker's wait limit, which
// must not end the attempt once a quorum has replied: other hosts may by then have left the
// job to this one. A failure before the job starts must be one for which [redlock.Ran] is
// false. A bare context error would be taken for the job's own.
type tryFunc func(ctx, wait context.Context) error

// tryThroughOutages repeats try for as long as it fails because of the nodes. It calls try at
// least once, with ctx and a context that also ends at the wait limit, if there is one.
// pause returns the delay after the nth failure, counting from zero.
//
// It returns the result of try unchanged if
//   - that is conclusive (see isConclusive), whether or not a context has ended,
//   - ctx is done or the Locker closed during the first try, or
//   - the wait limit has passed and try reports ErrNoQuorum, unless chooseFailure prefers
//     the previous failure, as it does if there is one and the new one is not from an acquire.
//
// Otherwise the loop ends in a pause, when ctx is done, the Locker is closed or the wait limit
// passes. The error then wraps that cause and the failure that chooseFailure has kept. At the
// wait limit, it also wraps ErrNoQuorum.
//
// It is one of the nested retries that docs/design.md lists.
func (j *job) tryThroughOutages(ctx context.Context, try tryFunc, pause func(n int) time.Duration) error {
	wait, stop := j.callerAccess.LimitWait(ctx)
	defer stop()
	var outage error // the failure to report if the wait ends
	for n := 0; ; n++ {
		err := try(ctx, wait)
		if isConclusive(err) {
			return err
		}
		failure, complete := chooseFailure(ctx, wait, err, outage)
		if complete {
			return failure
		}
		outage = failure

		// Sleep fails at once if the wait has already ended during the try.
		cause := j.access.Sleep(wait, pause(n))
		if cause == nil {
			continue
		}
		if isCanceledOrClosed(ctx, cause) {
			return fmt.Errorf("jobs: %w: %w", cause, outage)
		}
		// The wait limit has passed. The outage may have shown as a lost or slow lease, so
		// add ErrNoQuorum, which %.0w wraps without printing it.
		return fmt.Errorf("jobs: %w: %w%.0w", cause, outage, redlock.ErrNoQuorum)
	}
}

// isConclusive reports whether err, the result of a try, rules out a retry: the job has run,
// successfully or not; it is left to another call (every ErrSkipped comes with ErrHeld); no
// retry could tell whether the tick has run; or a longer hold blocks the call.
func isConclusive(err error) bool {
	return redlock.Ran(err) || errors.Is(err, redlock.ErrHeld) || errors.Is(err, jobcall.ErrUnknown) || errors.Is(err, errLongerHold)
}

// chooseFailure returns the error that describes an outage better: latest, from the try that
// has just failed, or previous, which is its own last choice, or nil after the first try.
// ctx and wait are as for a tryFunc.
//
// complete reports that the wait has ended, and that failure must be returned as it is.
func chooseFailure(ctx, wait context.Context, latest, previous error) (failure error, complete bool) {
	if isCanceledOrClosed(ctx, latest) {
		if previous == nil {
			return latest, true
		}
		return previous, false // an interrupted try may say nothing about the nodes
	}
	// ctx was not done, so an error from wait stands for the wait limit.
	if wait.Err() != nil && previous != nil && !isAcquireError(latest) {
		// The limit may have interrupted the read of a record, which then says less than the
		// previous failure.
		return previous, false
	}
	noQuorumAtLimit := wait.Err() != nil && errors.Is(latest, redlock.ErrNoQuorum)
	return latest, noQuorumAtLimit
}

// isCanceledOrClosed reports whether ctx is done, or err shows that the Locker is closed.
func isCanceledOrClosed(ctx context.Context, err error) bool {
	return ctx.Err() != nil || errors.Is(err, redlock.ErrClosed)
}

// isAcquireError reports whether err is a failure to acquire a lock, as opposed to, for
// example, one to read or write a record.
func isAcquireError(err error) bool {
	failure, ok := errors.AsType[*redlock.AttemptError](err)
	return ok && failure.Op == "acquire"
}
