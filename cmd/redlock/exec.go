package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"runtime"
	"sync/atomic"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/child"
	"github.com/quorumlock/quorumlock/internal/admin"
	"github.com/quorumlock/quorumlock/internal/cli"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/jobs"
)

// closeTimeout limits the wait for a minority of the nodes at exit. A key that stays
// on a minority expires.
const closeTimeout = 250 * time.Millisecond

// A lockedFunc runs while its lease is held.
type lockedFunc = func(context.Context, *redlock.Lease) error

// execCommand implements the exec command.
func execCommand(args []string, c cli.Console) (int, error) {
	s, err := parseExec(args)
	if err != nil {
		return 0, err
	}
	status, err := s.run(c.Stderr)
	if errors.Is(err, redlock.ErrInvalid) {
		return 0, errors.New(message(err))
	}
	if err != nil {
		if !s.isTickTaken(err) || isTerminal(c.Stderr) { // cron would mail the message at every tick
			fmt.Fprintf(c.Stderr, "%s: %s\n", programName, message(err))
		}
		return exitStatus(err), nil
	}
	status.RaiseInterrupt()
	return status.Code, nil
}

// run runs the command under the lock. If the error is nil, the status is the
// command's, or that of a signal that ended the wait.
func (s execSettings) run(stderr io.Writer) (status child.Status, err error) {
	// Find the command first, so that a host that lacks it leaves the tick to others.
	path, err := exec.LookPath(s.command[0])
	if errors.Is(err, exec.ErrDot) && runtime.GOOS != "windows" {
		err = nil // PATH names a relative directory, which a shell would search too
	}
	if err != nil {
		return status, &startError{s.command[0], err}
	}
	signals := child.NotifyTermination()
	var lastRenewal atomic.Pointer[error]
	s.config.Trace = &redlock.Trace{Extended: func(e redlock.ExtendEvent) { lastRenewal.Store(&e.Err) }}
	locker, err := admin.Dial(s.nodes.URLs, s.nodes.Certificates, s.config)
	if err != nil {
		return status, err
	}
	defer func() {
		ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
		defer cancel()
		locker.Close(ctx)
	}()

	ctx, interruption := cancelOnSignal(signals)
	var stopped bool
	err = s.acquire(ctx, locker, stderr, func(_ context.Context, lease *redlock.Lease) error {
		if interruption() != nil || lease.Remaining() == 0 {
			return nil // the lock reports a loss itself
		}
		p, err := child.Start(child.Command{
			Path: path,
			Args: s.command,
			Env:  append(os.Environ(), "REDLOCK_KEY="+s.key, fmt.Sprint("REDLOCK_FENCE=", int64(lease.Fence()))),

			MayResume: func() bool { return lease.Remaining() > killMargin(s.config.TTL) },
		})
		if err != nil {
			return &startError{s.command[0], err}
		}
		defer p.Close()
		status, stopped = supervise(p, lease, s.config.TTL, signals, func() {
			if isTerminal(stderr) {
				fmt.Fprintf(stderr, "%s: waiting up to %v for the command's remaining processes; Ctrl-C kills them\n", programName, s.config.TTL)
			}
		})
		return nil
	})
	if sig := interruption(); sig != nil {
		return child.Interrupted(sig), nil
	}
	if stopped {
		if renewal := lastRenewal.Load(); err == nil && renewal != nil {
			err = *renewal
		}
		err = &stoppedError{s.key, err}
	}
	return status, err
}

// cancelOnSignal returns a context that the first signal cancels. The function stops
// reading signals, and returns the one that arrived, or nil. It may be called repeatedly.
func cancelOnSignal(signals <-chan os.Signal) (context.Context, func() os.Signal) {
	ctx, cancel := context.WithCancel(context.Background())
	var received os.Signal
	done := make(chan struct{})
	go func() {
		defer close(done)
		select {
		case received = <-signals:
			cancel()
		case <-ctx.Done():
		}
	}()
	return ctx, func() os.Signal {
		cancel()
		<-done
		return received
	}
}

// acquire calls fn under the lock, after waiting for up to s.wait. Only the wait
// depends on ctx, so fn must ignore its own context.
func (s execSettings) acquire(ctx context.Context, locker *redlock.Locker, stderr io.Writer, fn lockedFunc) error {
	waitCtx, cancel := context.WithTimeout(ctx, s.wait)
	defer cancel()
	err := s.try(ctx, locker, fn)
	if !s.mayRetry(err) || waitCtx.Err() != nil {
		return err
	}
	if isTerminal(stderr) {
		fmt.Fprintf(stderr, "%s: waiting up to %v: %s\n", programName, s.wait, message(err))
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
	if s.atLeast > 0 {
		return jobs.Once(ctx, locker, s.key, s.atLeast, fn)
	}
	return locker.TryDo(ctx, s.key, fn)
}

// await calls fn once the lock is free, unless ctx is done first.
func (s execSettings) await(ctx context.Context, locker *redlock.Locker, fn lockedFunc) error {
	if s.atLeast == 0 {
		return locker.Do(ctx, s.key, fn)
	}
	backoff := redlock.FullJitter(10*time.Millisecond, 250*time.Millisecond)
	for n := 0; ; n++ {
		if err := s.try(ctx, locker, fn); !s.mayRetry(err) || clock.Sleep(ctx, clock.System{}, backoff(n)) != nil {
			return err
		}
	}
}

// mayRetry reports whether the command has not run, for a reason that is worth waiting
// out. The hold of -at-least is not: every waiting host would repeat the tick.
func (s execSettings) mayRetry(err error) bool {
	return !redlock.Ran(err) && !errors.Is(err, redlock.ErrInvalid) && !s.isTickTaken(err)
}

// isTickTaken reports whether err is due to the hold of -at-least rather than the lock.
func (s execSettings) isTickTaken(err error) bool {
	failure, ok := errors.AsType[*redlock.AttemptError](err)
	return ok && errors.Is(err, jobs.ErrSkipped) && failure.Key != s.key
}

// isTerminal reports whether w is a terminal, or another device such as /dev/null.
func isTerminal(w io.Writer) bool {
	f, ok := w.(*os.File)
	if !ok {
		return false
	}
	info, err := f.Stat()
	return err == nil && info.Mode()&fs.ModeCharDevice != 0
}
