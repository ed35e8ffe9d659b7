package redlock

import (
	"context"
	"errors"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/turn"
)

// waitForKey waits in the local queue for key, and then retries until it acquires the key or ctx is done.
//
// Without Config.Fair, a process that keeps reacquiring a key pauses so that others can
// get it: after serving its own queued goroutines if it has seen others compete, and
// otherwise once a second. Package turn times that pause and the attempts, most of which
// query one node first, and the rest only if that node grants.
func (l *Locker) waitForKey(ctx context.Context, key string, now clock.Instant) result {
	if err := l.beginAcquire(ctx, key); err != nil {
		return failedResult(err)
	}
	defer l.endCall()

	// Wait for the goroutines of this process that came first. If ctx is done
	// during the wait, the error includes their latest failure.
	caller := turn.Caller{Key: key, Reads: l.shared, Stop: l.closing, Clock: l.clock}
	t := l.queue.Enter(ctx, caller, now)
	for t.InGroup {
		var res result
		res, t = l.attemptInGroup(ctx, caller, t)
		if res.lease != nil {
			return l.registerLease(res)
		}
	}
	if !t.Mine {
		return interruptedResult(l.outcomeError(ctx, quorum.Short), failureFromQueue(t.LastFailure))
	}
	return l.takeTurn(ctx, key, t)
}

// failureFromQueue converts latest, the last failure that the local queue has recorded for a key, to an
// AttemptError or nil. The result is shared with other callers, so clone it before modifying it.
func failureFromQueue(latest error) *AttemptError {
	if latest == turn.ErrHeldLocally {
		return &heldLocally
	}
	failure, _ := latest.(*AttemptError)
	return failure
}

// takeTurn uses t, the caller's turn at the front of the local queue, to make attempts on key until
// one succeeds or ctx is done. It then passes the turn on.
func (l *Locker) takeTurn(ctx context.Context, key string, t turn.Turn) result {
	r := retrier{locker: l, previous: failureFromQueue(t.LastFailure)}
	pacer, _ := t.Wait.(pacer)
	var won *Lease
	var wasted bool
	defer func() { l.passTurn(key, won, pacer, wasted) }() // also if Backoff panics

	if l.gate.contended && t.Yield <= turn.Yield {
		// The competitors wait for the gate, so the slot would only stay idle. A longer yield follows
		// long work, costs little beside it, and lets in calls that do not wait.
		t.Yield = 0
	}
	if t.Released != nil {
		l.awaitPreviousRelease(ctx, t.Released)
	}
	if t.Queued || t.Yield > 0 { // yield if this process has kept the key for long
		if err := l.yield(ctx, t.Yield); err != nil {
			return interruptedResult(err, r.previous)
		}
	}
	if (t.Yield > 0 || t.Contended) && pacer == nil {
		pacer = l.newPacer(key, t)
	}
	try := func() result {
		res := l.attemptUnlessTooSlow(ctx, key, l.planAttempt(pacer))
		won = res.lease
		wasted = res.interrupted && r.failures == 0
		return res
	}
	slowAttempts := 0
	return r.run(try, func(failed result) error {
		failed.blameKnownHolder(r.previous)
		r.previous = failed.err
		if errors.Is(failed.err, ErrTooManyReaders) {
			waited := t.LastFailure != nil || r.failures > 0
			retry := l.recordReadersFull(key, waited)
			if !retry {
				return errStopRetrying
			}
		}
		l.queue.Fail(key, failed.err)
		if pacer == nil {
			pacer = l.newPacer(key, t)
		}
		if failed.lateGrantTime > 0 {
			// A majority granted too late, which blocked other clients for nothing. Leave the fair
			// queues, and back off if it happens again.
			pacer.stop()
			slowAttempts++
			if slowAttempts > 1 {
				return l.sleep(ctx, failed.lateGrantTime<<min(slowAttempts-1, maxLateGrantShift))
			}
		}
		return pacer.pause(ctx, failed)
	})
}

// maxLateGrantShift limits the pause after attempts that were too slow to 16 times their duration.
const maxLateGrantShift = 4

// planAttempt returns the plan for an attempt of a waiting call. p may be nil.
func (l *Locker) planAttempt(p pacer) attemptPlan {
	plan := attemptPlan{timeout: l.nodeTimeout, first: turn.AllNodes}
	if p != nil {
		plan = p.plan(plan)
	}
	return plan
}

// passTurn ends the caller's turn at the front of key's local queue. won is its lease, and p its
// pacer; either may be nil. wasted means that it had no time to finish an attempt.
func (l *Locker) passTurn(key string, won *Lease, p pacer, wasted bool) {
	switch {
	case won == nil:
		if !l.queue.GiveUp(key, p, wasted) {
			stopPacer(p)
		}
	case l.shared:
		l.admitReaders(key, p)
	default:
		stopPacer(p)
		l.queue.Hold(key, (*holder)(won), won.acquiredAt, won.attempts)
	}
}
