package jobs

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/lockaccess"
	"github.com/quorumlock/quorumlock/internal/lockaccess/jobcall"
	"github.com/quorumlock/quorumlock/internal/stored"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// ErrSkipped means that a job was left to another call. For [Once], that call has claimed
// the tick or is still running. For [Ensure], it has succeeded.
var ErrSkipped = errors.New("jobs: skipped")

// A job holds the arguments of Once or Ensure.
type job struct {
	locker       *redlock.Locker                    // the caller's, minus the wait limit, which covers the whole call
	access       lockaccess.Access[*redlock.Locker] // internal methods of locker, as for its clock and job records
	callerAccess lockaccess.Access[*redlock.Locker] // internal methods of the caller's Locker, which has the wait limit
	key          string                             // key of the job's lock
	hold         time.Duration                      // the hold of Once, or the period of Ensure
	fn           lockedFunc                         // the caller's function, which does the work
	call         *jobcall.Call                      // the call's start, and the locks and records that it abandoned
}

// A lockedFunc is a function that runs while its lease holds a lock.
type lockedFunc = func(context.Context, *redlock.Lease) error

// newJob returns a job for Once or Ensure, which set j.call and check the key's limits. It returns
// an error if key is empty, or if ctx or fn is invalid.
func newJob(ctx context.Context, locker *redlock.Locker, key string, hold time.Duration, fn lockedFunc) (*job, error) {
	switch {
	case key == "":
		return nil, fmt.Errorf("jobs: key is empty%.0w", redlock.ErrInvalid)
	case fn == nil:
		return nil, fmt.Errorf("jobs: function is nil%.0w", redlock.ErrInvalid)
	}
	j := &job{callerAccess: lockaccess.To(locker), key: key, hold: hold, fn: fn}
	j.locker = j.callerAccess.WithoutMaxWait()
	j.access = lockaccess.To(j.locker)
	return j, j.access.CheckOutsideTx(ctx)
}

// checkHold returns an error unless d, the hold or period called name, is from 100 ms to 32 days.
func checkHold(name string, d time.Duration) error {
	if d < stored.MinJobHold || d > stored.MaxJobHold {
		return fmt.Errorf("jobs: %s is %v: must be between 100ms and 32 days%.0w", name, d, redlock.ErrInvalid)
	}
	return nil
}

// run takes the job's lock with do, calls begin under it, and then j.fn unless begin fails. If j.fn
// succeeds, run records that. persist makes it retry the record through a short outage.
func (j *job) run(ctx context.Context, do func(context.Context, string, lockedFunc) error, begin lockedFunc, persist bool) error {
	var beginErr error
	var succeeded bool
	err := do(ctx, j.key, func(held context.Context, lease *redlock.Lease) error {
		// Pass ctx, not held: with held, a lost lease would look like a cancellation by the caller.
		beginErr = begin(ctx, lease)
		if beginErr != nil {
			return nil
		}
		began := j.access.Now()
		err := addInterruption(ctx, j.fn(held, lease))
		if err == nil && checkLease(lease) == nil {
			succeeded = j.recordSuccess(context.WithoutCancel(ctx), lease, began, persist)
		}
		return err
	})
	if beginErr != nil {
		return beginErr
	}
	if succeeded {
		return nil // even if the release has found the lease lost
	}
	return err
}

// addInterruption returns err, the result of a job, together with the cause of ctx if that is done.
// A job that was told to stop may return nil although it has left work undone.
func addInterruption(ctx context.Context, err error) error {
	cause := context.Cause(ctx)
	switch {
	case cause == nil, errors.Is(err, cause):
		return err
	case err == nil:
		return fmt.Errorf("jobs: interrupted: %w%.0w", cause, ctx.Err())
	}
	return fmt.Errorf("jobs: interrupted: %w; job returned: %w%.0w", cause, err, ctx.Err())
}

// checkLease returns an error if lease has been lost or its Locker closed.
func checkLease(lease *redlock.Lease) error {
	if held := lease.Context(); held.Err() != nil && !errors.Is(context.Cause(held), redlock.ErrReleased) {
		return context.Cause(held)
	}
	return nil
}

// maxStartWrites limits the attempts to record a start. A write can collide with another
// host's repair, with Status, or with the expiry of the old record.
const maxStartWrites = 3

// recordStart replaces reading with the record of a start under lease. after is as in
// [stored.JobRecord]. The job may run if and only if the result is nil.
func (j *job) recordStart(ctx context.Context, lease *redlock.Lease, reading lockaccess.Reading, after string) (err error) {
	// No other run can start while the lease lasts, so later readings need no check.
	for n := 1; err == nil && checkLease(lease) == nil; n++ {
		id := rand.Text()
		err = reading.Replace(ctx, stored.JobRecord{ID: id, After: after, Hold: j.hold})
		if err == nil && checkLease(lease) == nil {
			return nil
		}
		j.call.Abandon(id) // other hosts may skip the tick because of it, so a retry must not
		if err != nil && n < maxStartWrites {
			reading, err = j.access.ReadRecord(ctx, j.key, stored.JobStart)
		}
	}
	return cmp.Or(err, checkLease(lease))
}

// recordSuccess writes the record of a success whose run started at began, unless the lock turns
// out to have been freed. It repeats a failed write once or, with persist, for as long as lease is
// now valid. A failure goes only to the trace: an error would make the caller repeat the work.
//
// It reports whether the run counts as a success even if the release then finds the lease lost. The
// run counts once a node may have the record, because one copy makes other calls skip the job.
func (j *job) recordSuccess(ctx context.Context, lease *redlock.Lease, began clock.Instant, persist bool) (succeeded bool) {
	start := j.access.Now()
	limit := lease.Remaining()
	mayBeRecorded := false
	for n := 0; ; n++ {
		// Read before calling WasFreed, so that it checks the lock after any outage has ended.
		reading, err := j.access.ReadRecord(ctx, j.key, stored.JobSuccess)
		if err == nil {
			if !mayBeRecorded && j.access.WasFreed(ctx, lease) {
				return false
			}
			mayBeRecorded = true // even a failed write can reach a node
			success := stored.JobRecord{ID: rand.Text(), Hold: j.hold}
			success.Took = j.access.Now().Lower(began)
			err = reading.Replace(ctx, success)
		}
		mayHaveCollided := mayBeRecorded && n == 0 // with a repair, or with Status
		retry := err != nil && (persist || mayHaveCollided)
		if !retry || j.access.Now().Upper(start) >= limit {
			break
		}
		if err := j.access.Sleep(ctx, j.access.Backoff(n)); err != nil {
			break
		}
	}
	if mayBeRecorded {
		return true
	}
	// A lease that has merely expired since the run is no reason to repeat it.
	return checkLease(lease) != nil && !j.access.WasFreed(ctx, lease)
}

// skipError returns ErrSkipped, with reason and ErrHeld, for a job that is left to another call.
func (j *job) skipError(reason string) error {
	return fmt.Errorf("%w: %s%.0w", ErrSkipped, reason, j.access.HeldError(j.claimKey()))
}

// describeRecord returns text such as `"report" started 3s ago on host-a`.
func (j *job) describeRecord(event string, r stored.JobRecord) string {
	text := fmt.Sprintf("%q %s %v ago", j.key, event, node.Rounded(r.Age))
	if r.Name != "" {
		text += " on " + r.Name
	}
	return text
}
