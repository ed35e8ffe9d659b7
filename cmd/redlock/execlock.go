package main

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/jobcall"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/jobs"
)

// A lockedFunc runs while its lease is held.
type lockedFunc = func(context.Context, *redlock.Lease) error

// acquire calls fn under the lock, after waiting for up to s.wait. Only the wait
// depends on ctx, so fn must ignore its own context.
func (s execSettings) acquire(ctx context.Context, locker *redlock.Locker, stderr io.Writer, fn lockedFunc) error {
	call := jobcall.New(clock.System{}.Now())
	waitCtx, cancel := context.WithTimeout(jobcall.WithOptions(ctx, jobcall.Options{Call: call}), s.wait)
	defer cancel()
	ctx = jobcall.WithOptions(ctx, jobcall.Options{Call: call, NoWait: true})
	err := s.try(ctx, locker, fn)
	if !s.mayRetry(err) || waitCtx.Err() != nil {
		return err
	}
	if s.wait == unlimited { // wrong addresses would otherwise never be reported
		s.report(stderr, isTerminal(stderr) || !errors.Is(err, redlock.ErrHeld), "waiting: %s", message(err))
	} else {
		s.report(stderr, isTerminal(stderr), "waiting up to %v: %s", s.wait, message(err))
	}
	if err := s.await(waitCtx, locker, fn); !s.mayRetry(err) {
		return err
	}
	// A waiter's last attempt may have split the vote with other waiters, which
	// looks like an outage if a node is down. A try resolves that.
	return s.try(ctx, locker, fn)
}

// try calls fn if the lock is free.
func (s execSettings) try(ctx context.Context, locker *redlock.Locker, fn lockedFunc) error {
	switch {
	case s.atLeast > 0:
		return jobs.Once(ctx, locker, s.key, s.atLeast, fn)
	case s.every > 0:
		return jobs.Ensure(ctx, locker, s.key, s.every, fn)
	case s.shared:
		lease, err := locker.TryAcquireShared(ctx, s.key)
		return runAcquired(ctx, lease, err, fn)
	case s.slots > 0:
		lease, err := locker.TryAcquireSlot(ctx, s.key, s.slots)
		return runAcquired(ctx, lease, err, fn)
	}
	return locker.TryDo(ctx, s.key, fn)
}

// runAcquired does the rest of TryDo's work, given the results of an acquire.
func runAcquired(ctx context.Context, lease *redlock.Lease, err error, fn lockedFunc) error {
	if err != nil {
		return err
	}
	lease.KeepAlive()
	err = fn(ctx, lease)
	if lost := lease.Release(ctx); errors.Is(lost, redlock.ErrLost) {
		return errors.New(lost.Error()) // not wrapped, so that redlock.Ran is true
	}
	return err
}

// await calls fn once the lock is free, unless ctx is done first.
func (s execSettings) await(ctx context.Context, locker *redlock.Locker, fn lockedFunc) error {
	switch {
	case s.every > 0:
		return jobs.Ensure(ctx, locker, s.key, s.every, fn)
	case s.shared:
		return locker.DoShared(ctx, s.key, fn)
	case s.slots > 0:
		return locker.DoSlot(ctx, s.key, s.slots, fn)
	case s.atLeast == 0:
		return locker.Do(ctx, s.key, fn)
	}
	backoff := redlock.FullJitter(10*time.Millisecond, 250*time.Millisecond)
	for n := 0; ; n++ {
		if err := s.try(ctx, locker, fn); !s.mayRetry(err) || clock.Sleep(ctx, clock.System{}, backoff(n)) != nil {
			return err
		}
	}
}

// mayRetry reports whether the command has not run, for a reason that is worth waiting out.
func (s execSettings) mayRetry(err error) bool {
	return !redlock.Ran(err) && !errors.Is(err, redlock.ErrInvalid) && !errors.Is(err, jobcall.ErrUnknown) && !s.isTickTaken(err)
}

// isTickTaken reports whether err is due to -at-least or -every rather than the lock.
func (s execSettings) isTickTaken(err error) bool {
	failure, ok := errors.AsType[*redlock.AttemptError](err)
	return ok && errors.Is(err, jobs.ErrSkipped) && failure.Key != s.key
}
