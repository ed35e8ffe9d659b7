package jobs

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/internal/split"
)

// ErrSkipped means that [Once] did not call its function because another call has
// claimed the tick, or because an earlier run still holds the lock.
var ErrSkipped = errors.New("jobs: skipped")

// holdSuffix names the key that records a recent start. All hosts must agree on it.
const holdSuffix = ":hold"

// Once calls fn under the lock on key, unless a call on any host has started
// within the last hold or is still running. Call it on every host at each tick of
// a schedule. It does not wait for other hosts, and returns as soon as fn does.
//
// Choose a hold that is longer than the spread of the hosts' start times, and
// shorter than the period minus that spread. It must be valid for
// [redlock.Locker.WithTTL], so it cannot exceed Config.MaxTTL. The nodes enforce it
// with a second key, key+":hold", which stays even if fn fails or the process
// exits. That key's TTL is hold, so a hold of a second or less allows only 50 ms
// for replies, unless Config.NodeTimeout is set.
//
// [redlock.Ran] reports whether Once called fn. If so, fn's context and the error
// are as for [redlock.Locker.TryDo]. Otherwise the error wraps
//   - [ErrSkipped] and ErrHeld if the job is left to another call. If that call
//     fails, only its caller gets the error.
//   - ErrInvalid if an argument is invalid.
//   - another error of package redlock, such as ErrNoQuorum, or ctx's error. It
//     is possible that no host has run this tick.
func Once(ctx context.Context, locker *redlock.Locker, key string, hold time.Duration, fn func(ctx context.Context, lease *redlock.Lease) error) error {
	switch {
	case key == "":
		return fmt.Errorf("jobs: key is empty%.0w", redlock.ErrInvalid)
	case fn == nil:
		return fmt.Errorf("jobs: function is nil%.0w", redlock.ErrInvalid)
	}
	holds, err := locker.WithoutFencing().WithTTL(hold)
	if err != nil {
		return fmt.Errorf("jobs: hold is not a valid TTL: %w", err)
	}

	// Claim the tick first, so that only its winner tries the lock. Otherwise a
	// late host could hold the lock, just to find the tick claimed, when the next
	// tick needs it.
	tick, err := claimTick(ctx, holds, key+holdSuffix)
	if err != nil {
		return err
	}
	var locked bool
	var tickErr error
	err = locker.TryDo(ctx, key, func(ctx context.Context, lease *redlock.Lease) error {
		locked = true
		// Nobody takes the key over, so it stays until its TTL ends.
		if _, tickErr = tick.HandOver(); tickErr != nil {
			return nil // the hold is gone, so another host may run this tick
		}
		return fn(ctx, lease)
	})
	switch {
	case tickErr != nil:
		return tickErr
	case locked:
		return err
	}
	tick.Release(ctx) // let a later host run this tick; on failure, the key expires
	if errors.Is(err, redlock.ErrHeld) && ctx.Err() == nil {
		return fmt.Errorf("%w: still running: %w", ErrSkipped, err)
	}
	return err
}

// minClaimDelay lets a competitor undo a failed attempt before claimTick retries.
const minClaimDelay = 10 * time.Millisecond

var claimJitter = redlock.FullJitter(20*time.Millisecond, 100*time.Millisecond)

// claimTick acquires key, or returns ErrSkipped if another call has it on a majority
// of the nodes.
//
// TryAcquire resolves split votes only within NodeTimeout, which is short for a
// short hold. It may then return ErrHeld to every host, and all would skip the
// tick without an error.
func claimTick(ctx context.Context, locker *redlock.Locker, key string) (*redlock.Lease, error) {
	var previous split.Votes
	for n := 0; ; n++ {
		lease, err := locker.TryAcquire(ctx, key)
		failure, ok := errors.AsType[*redlock.AttemptError](err)
		if !ok || ctx.Err() != nil || errors.Is(err, redlock.ErrClosed) {
			return lease, err
		}
		votes := leaseVotes(failure.Votes)
		switch verdict := split.Judge(n, errors.Is(err, redlock.ErrHeld), votes, previous); {
		case failure.Local, verdict == split.Taken:
			return nil, fmt.Errorf("%w: started recently: %w", ErrSkipped, err)
		case verdict == split.Undecided:
			return nil, undecided(err)
		}
		previous = votes
		clock.Sleep(ctx, clock.System{}, minClaimDelay+claimJitter(n)) // the next attempt reports a cancellation
	}
}

// undecided returns the error for a claim that failed with err although no other
// claim is known to have won.
func undecided(err error) error {
	if !errors.Is(err, redlock.ErrHeld) {
		return err
	}
	return fmt.Errorf("jobs: no claim of the tick has a majority%.0w: %v", redlock.ErrNoQuorum, err)
}

// leaseVotes returns votes without the holders that are not leases.
func leaseVotes(votes []redlock.Vote) split.Votes {
	result := make(split.Votes, len(votes))
	for i, v := range votes {
		result[i].Vote = v.Vote
		if v.Vote == quorum.Denied && !v.Foreign {
			result[i].Holder = v.Holder
		}
	}
	return result
}
