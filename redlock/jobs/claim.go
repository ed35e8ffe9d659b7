package jobs

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/internal/keyname"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/internal/split"
)

// A claim is a lock that Once takes before the job's own, and leaves to expire after the
// hold or MaxTTL. It picks one of the hosts that find a tick open. For releases that keep
// no record, it is also the only sign of a run.

func (j *job) claimKey() string { return j.key + keyname.JobHold }

// minClaimDelay lets a competitor undo a failed attempt before claimTick retries.
const minClaimDelay = 10 * time.Millisecond

// awaitUndo pauses before the nth retry of a claim. The next request reports a cancellation.
func (j *job) awaitUndo(ctx context.Context, n int) {
	j.access.Sleep(ctx, minClaimDelay+j.access.Backoff(min(n+3, 5)))
}

// claimTick acquires the claim, or returns ErrSkipped if another call has it on a
// majority of the nodes.
//
// TryAcquire resolves split votes only within NodeTimeout, which is short for a
// short hold. It may then return ErrHeld to every host, and all would skip the
// tick without an error.
func (j *job) claimTick(ctx context.Context) (*redlock.Lease, error) {
	claims := j.access.ForClaims(j.hold)
	var previous split.Observations
	for n := 0; ; n++ {
		lease, err := claims.TryAcquire(ctx, j.claimKey())
		failure, ok := errors.AsType[*redlock.AttemptError](err)
		if !ok || ctx.Err() != nil || errors.Is(err, redlock.ErrClosed) {
			return lease, err
		}
		votes := leaseVotes(failure.Votes)
		switch verdict := split.Judge(n, errors.Is(err, redlock.ErrHeld), votes, previous); {
		case failure.Local, verdict == split.Taken:
			return nil, fmt.Errorf("%w: started recently: %w", ErrSkipped, err)
		case verdict == split.Undecided:
			return nil, undecidedError(err)
		}
		previous = votes
		j.awaitUndo(ctx, n)
	}
}

// undecidedError returns the error for a claim that failed with err although no other
// claim is known to have won.
func undecidedError(err error) error {
	if !errors.Is(err, redlock.ErrHeld) {
		return err
	}
	return fmt.Errorf("jobs: no claim of the tick has a majority%.0w: %v", redlock.ErrNoQuorum, err)
}

// leaseVotes returns votes without the holders that are not leases.
func leaseVotes(votes []redlock.Vote) split.Observations {
	result := make(split.Observations, len(votes))
	for i, v := range votes {
		result[i].Vote = v.Vote
		if v.Vote == quorum.Denied && !v.Foreign {
			result[i].Holder = v.Holder
		}
	}
	return result
}

// checkQuarantinedClaim returns ErrSkipped if outage is due to quarantines, and a majority
// of the nodes has a lasting claim. Otherwise it returns outage. The claim would be gone by
// the end of the quarantine.
func (j *job) checkQuarantinedClaim(ctx context.Context, outage error) error {
	failure, ok := errors.AsType[*redlock.AttemptError](outage)
	if !ok || !slices.ContainsFunc(failure.Votes, func(v redlock.Vote) bool { return v.Quarantined > 0 }) {
		return outage
	}
	start := j.access.Now()
	first, err := j.locker.Inspect(ctx, j.claimKey())
	if err != nil || !first.Held || first.NoLock != nil {
		return outage
	}
	j.awaitUndo(ctx, 0) // it may be a failed attempt
	second, err := j.locker.Inspect(ctx, j.claimKey())
	if err == nil && second.Holder != first.Holder && j.access.Now().Upper(start) < first.Remaining {
		return outage
	}
	return j.skipError("started recently: " + first.String())
}
