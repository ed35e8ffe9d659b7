package jobs

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/internal/stored"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/internal/split"
)

// A claim is a lock that Once takes before the job's own, and leaves to expire after the hold or
// MaxTTL, whichever is less. It picks one of the hosts that find that a tick has not run. Stored
// format 3 has no job record, so there the claim alone shows that a tick has run.

// claimKey returns the key of the claim, the lock that picks one host for a tick.
func (j *job) claimKey() string { return j.key + stored.JobHold }

// minClaimDelay is the shortest pause of awaitUndo.
const minClaimDelay = 10 * time.Millisecond

// awaitUndo pauses before the nth retry of a claim, so that competitors can undo their failed
// attempts. If ctx is done, it returns early and leaves the error to the caller's next request.
func (j *job) awaitUndo(ctx context.Context, n int) {
	j.access.Sleep(ctx, minClaimDelay+j.access.Backoff(min(n+3, 5)))
}

// claimTick acquires the claim, or returns ErrSkipped if another call has it on a
// majority of the nodes.
//
// It retries split votes, because TryAcquire does so only within NodeTimeout, which is short for a
// short hold. Every host could otherwise get ErrHeld, and skip the tick without an error.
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

// undecidedError returns the error for a claim that failed with err although no other claim is known
// to have won. It replaces ErrHeld with ErrNoQuorum, because no host may be running the tick.
func undecidedError(err error) error {
	if !errors.Is(err, redlock.ErrHeld) {
		return err
	}
	return fmt.Errorf("jobs: no claim of the tick has a majority%.0w: %v", redlock.ErrNoQuorum, err)
}

// leaseVotes converts the votes of a failed claim for split.Judge, which decides whether to retry.
// It keeps the holder in a denial only if that is a lease, and not another program's value.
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

// checkQuarantinedClaim looks for another host's claim if quarantines caused outage, the failure to
// read the record. It returns ErrSkipped if a majority has a claim, unless a second look shows that
// the claim was undone. Otherwise it returns outage. It cannot wait for the quarantine, which
// outlasts the claim.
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
	j.awaitUndo(ctx, 0) // the claim may belong to a failed attempt
	second, err := j.locker.Inspect(ctx, j.claimKey())
	if err == nil && second.Holder != first.Holder && j.access.Now().Upper(start) < first.Remaining {
		return outage
	}
	return j.skipError("started recently: " + first.String())
}
