package jobs

import (
	"context"
	"time"

	"github.com/quorumlock/quorumlock/internal/lockaccess"
	"github.com/quorumlock/quorumlock/internal/stored"
	"github.com/quorumlock/quorumlock/redlock"
)

// Status returns when a run of [Once] or [Ensure] with key last started, and when one last
// succeeded, on this machine's clock. A time is zero if the nodes have no such record. A start
// that is later than the success belongs to a run that has failed or is still in progress.
//
// Records normally expire an hour after the hold or period. Status makes those that it finds, and
// their successors, last at least 16 more days. To watch a job, call it every few minutes.
//
// Status takes no lock. Its error wraps ErrInvalid, ErrNoQuorum, ErrClosed or ctx's error.
func Status(ctx context.Context, locker *redlock.Locker, key string) (start, success time.Time, err error) {
	access := lockaccess.To(locker)
	if err := access.CheckKey(key); err != nil {
		return time.Time{}, time.Time{}, err
	}
	var times [2]time.Time
	var last stored.JobRecord
	for i, suffix := range []string{stored.JobStart, stored.JobSuccess} {
		reading, err := access.ReadRecord(ctx, key, suffix)
		if err != nil {
			return time.Time{}, time.Time{}, err
		}
		copies, at := reading.Copies()
		last = copies.Latest()
		if last.Exists() {
			times[i] = at.Wall().Add(-last.Age)
		}
		reading.Keep(ctx, stored.MaxJobHold)
	}
	start, success = times[0], times[1]
	if !start.IsZero() && !success.IsZero() {
		readAt := success.Add(last.Age)
		start = readAt.Add(-last.AgeOfStart(readAt.Sub(start)))
	}
	return start, success, nil
}
