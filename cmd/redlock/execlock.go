package main

import (
	"context"
	"errors"
	"io"
	"sync/atomic"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/lockaccess"
	"github.com/quorumlock/quorumlock/internal/lockaccess/jobcall"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/jobs"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// A lockedFunc is the work to do under the lock. It receives the lease, which is held for the call.
type lockedFunc = func(context.Context, *redlock.Lease) error

// runLocked calls fn under the lock, after waiting for up to s.wait and one short quarantine.
// Only the wait depends on ctx, so fn must ignore its own context.
//
// It is the outermost of the nested retries that docs/design.md lists.
func (s execSettings) runLocked(ctx context.Context, locker *redlock.Locker, stderr io.Writer, fn lockedFunc) error {
	// Call the library repeatedly, to report the first failure and because jobs.Once does not wait for
	// an earlier tick's run. JoinAll makes the calls count as one tick, even if this process is paused.
	access := lockaccess.To(locker)
	begun := access.Now()
	access.Retries().JoinAll(begun)
	var added atomic.Int64 // a time.Duration: the quarantine, which does not count toward -wait
	left := func() time.Duration { return s.wait + time.Duration(added.Load()) - access.Now().Steady(begun) }
	unlessLate, stop := s.refuseIfLate(left, fn)
	defer func() { stop() }()
	mayAwait := s.wait != unlimitedWait && (s.wait > 0 || s.waitUnset)
	try := func(limit time.Duration) error {
		err := s.runInMode(ctx, locker.WithMaxWait(limit), unlessLate)
		longest := longestQuarantine(err)
		if !mayAwait || !s.mayRetry(err) || longest == 0 || s.isLate(left()) {
			return err
		}
		spent := access.Now().Steady(begun)
		d, soon := s.awaitQuarantine(ctx, locker, stderr, left(), err)
		mayAwait = !soon && longest <= maxQuarantineWait // the other nodes may have yet to start
		if soon {
			// Add no more than the quarantine can explain, so that a pause still counts.
			added.Store(int64(min(access.Now().Steady(begun), min(spent+d, maxQuarantineWait)+time.Second)))
		}
		if !soon || s.isLate(left()) {
			return err
		}
		stop()
		unlessLate, stop = s.refuseIfLate(left, fn)
		return s.runInMode(ctx, locker.WithMaxWait(0), unlessLate)
	}

	err := try(0)
	if !s.mayRetry(err) || ctx.Err() != nil || left() <= 0 {
		return err
	}
	if s.wait == unlimitedWait { // wrong addresses would otherwise never be reported
		s.report(stderr, isTerminal(stderr) || !errors.Is(err, redlock.ErrHeld), "waiting: %s", message(err))
	} else {
		s.report(stderr, isTerminal(stderr), "waiting up to %v: %s", s.wait, message(err))
	}
	backoff := redlock.FullJitter(10*time.Millisecond, 250*time.Millisecond)
	for n := 0; !s.isLate(left()) && ctx.Err() == nil; n++ {
		limit := left() // the last try has none: the lock may have become free during the last sleep
		err = try(limit)
		if limit <= 0 || !s.mayRetry(err) {
			break
		}
		clock.Sleep(ctx, clock.System{}, min(backoff(n), left()))
	}
	return err
}

// maxLateness is how long after the end of -wait a try may begin, or a paused process may start the command.
const maxLateness = time.Second

// isLate reports whether -wait ended more than maxLateness ago, given the time that is left of it.
// A call that does not wait is never late.
func (s execSettings) isLate(left time.Duration) bool { return s.wait > 0 && left < -maxLateness }

// refuseIfLate returns a function that calls fn, or returns errLate if a pause of this process has made
// it late. left returns the time that is left of -wait. The caller must call stop.
func (s execSettings) refuseIfLate(left func() time.Duration, fn lockedFunc) (unlessLate lockedFunc, stop func() bool) {
	// Refuse a late lock only after a pause, which delays this timer too. A slow node can make every
	// call late, and the job would then never run.
	var wasAwake atomic.Bool
	timer := time.AfterFunc(left()+maxLateness/2, func() { wasAwake.Store(!s.isLate(left())) })
	return func(ctx context.Context, lease *redlock.Lease) error {
		if s.isLate(left()) && !wasAwake.Load() {
			return errLate
		}
		return fn(ctx, lease)
	}, timer.Stop
}

// maxQuarantineWait limits how long exec waits for a quarantine beyond -wait. It is cron's shortest period.
const maxQuarantineWait = time.Minute

// awaitQuarantine waits until a majority votes, if the quarantine that caused err ends soon, as on
// first use or after a restart. It returns the time that was left of it, and whether to try again.
//
// It does not wait for a node whose clock is ahead. Every process starts that quarantine anew, so hosts
// would not wake together, and each tick would be late.
func (s execSettings) awaitQuarantine(ctx context.Context, locker *redlock.Locker, stderr io.Writer, left time.Duration, err error) (time.Duration, bool) {
	d, soon := lockaccess.To(locker).QuorumIn(ctx, maxQuarantineWait)
	if soon && d > 0 {
		s.report(stderr, d > left || isTerminal(stderr), "waiting up to %v for a quarantine to end: %s", node.Rounded(d), message(err))
		ready, cancel := context.WithTimeout(ctx, d+time.Second)
		defer cancel()
		locker.Ready(ready) // if a node has failed meanwhile, the attempt reports that
	}
	return d, soon && ctx.Err() == nil
}

// longestQuarantine returns the longest remaining quarantine of a node if err is a missing quorum, or zero.
func longestQuarantine(err error) (longest time.Duration) {
	if failure, ok := errors.AsType[*redlock.AttemptError](err); ok && errors.Is(err, redlock.ErrNoQuorum) {
		for _, v := range failure.Votes {
			longest = max(longest, v.Quarantined)
		}
	}
	return longest
}

// runInMode calls fn under the kind of lock that the flags select. It waits as long as locker allows.
func (s execSettings) runInMode(ctx context.Context, locker *redlock.Locker, fn lockedFunc) error {
	switch {
	case s.atLeast > 0:
		return jobs.Once(ctx, locker, s.key, s.atLeast, fn)
	case s.every > 0:
		return jobs.Ensure(ctx, locker, s.key, s.every, fn)
	case s.shared:
		return locker.DoShared(ctx, s.key, fn)
	case s.slots > 0:
		return locker.DoSlot(ctx, s.key, s.slots, fn)
	}
	return locker.Do(ctx, s.key, fn)
}

// mayRetry reports whether to try again after err: the command has not run, and waiting may help.
func (s execSettings) mayRetry(err error) bool {
	return !redlock.Ran(err) && !errors.Is(err, redlock.ErrInvalid) && !errors.Is(err, jobcall.ErrUnknown) && !s.isTickTaken(err)
}

// isTickTaken reports whether err means that -at-least or -every skipped the command because of a
// recent run, and not merely because the lock was held.
func (s execSettings) isTickTaken(err error) bool {
	failure, ok := errors.AsType[*redlock.AttemptError](err)
	return ok && errors.Is(err, jobs.ErrSkipped) && failure.Key != s.key
}
