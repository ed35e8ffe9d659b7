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
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/cmd/internal/admin"
	"github.com/quorumlock/quorumlock/cmd/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/child"
	"github.com/quorumlock/quorumlock/redlock"
)

// closeTimeout limits how long exec waits at exit for the nodes that have not confirmed the
// release. A key that stays on a minority of the nodes expires.
const closeTimeout = 250 * time.Millisecond

// execCommand runs "redlock exec": it runs a command under a lock, and returns the exit status.
func execCommand(args []string, c cli.Console) (int, error) {
	s, err := parseExec(args)
	s.warnings.Print(c)
	if err != nil {
		return 0, err
	}
	s.prefix.Warn(c)
	if s.prefix.Text != "" && strings.HasPrefix(s.key, s.prefix.Text) { // parseExec refuses the clear cases
		s.report(c.Stderr, true, "warning: key %q already starts with the %v, so this locks %q; "+
			`if you copied the key from "redlock locks", stop the job on all hosts, then leave out the prefix`, s.key, s.prefix, s.prefix.Text+s.key)
	}
	status, err := s.run(c.Stderr)
	if errors.Is(err, redlock.ErrInvalid) {
		return 0, errors.New(message(err))
	}
	if err != nil {
		code := exitStatus(err)
		if code == exitHeld {
			code = s.heldStatus
		}
		text := message(err)
		if s.isTickTaken(err) {
			text += `; to rerun the job, use "redlock exec" without -at-least or -every`
		}
		s.report(c.Stderr, !s.isSilentSkip(err, c.Stderr), "%s", text)
		return code, nil
	}
	status.RaiseInterrupt()
	return status.Code, nil
}

// isSilentSkip reports whether to print nothing for err, because cron would mail it every time.
// That applies if a recent run made -at-least or -every skip the command, and to a held lock with
// -E 0, but not with -v or on a terminal.
func (s execSettings) isSilentSkip(err error, stderr io.Writer) bool {
	routine := exitStatus(err) == exitHeld && (s.heldStatus == 0 || s.isTickTaken(err))
	return routine && !s.verbose && !isTerminal(stderr)
}

// run takes the lock and runs the user's command under it, for "redlock exec". If the error is nil,
// the status is the command's, or that of a signal that ended the wait for the lock.
func (s execSettings) run(stderr io.Writer) (status child.Status, err error) {
	// Find the command first, so that a host that lacks it leaves the tick to others.
	path, err := exec.LookPath(s.command[0])
	if errors.Is(err, exec.ErrDot) && runtime.GOOS != "windows" {
		err = nil // PATH names a relative directory, which a shell would search too
	}
	if err != nil {
		return status, &startError{s.command[0], err}
	}
	signals, begun := child.NotifyTermination(), time.Now()
	nodes, err := admin.ParseNodes(s.nodes.URLs, s.nodes.Certificates)
	if err != nil {
		return status, err
	}
	shards := new(admin.ShardWatch)
	if s.config.BestEffort { // otherwise the library refuses the second kind of client
		shards.Watch(nodes, s.nodes, s.prefix)
	}
	warnOfOneShard := func() {
		if warning := shards.TakeWarning(); warning != "" {
			s.report(stderr, true, "warning: %s", cli.Printable(warning))
		}
	}
	locker, err := redlock.New(nodes, s.config)
	if err != nil {
		return status, err
	}
	defer warnOfOneShard() // if the command has not run, or the node connected after it began
	defer func() {
		ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
		defer cancel()
		locker.Close(ctx)
	}()

	ctx, interruption := cancelOnSignal(signals)
	var terminated bool
	err = s.runLocked(ctx, locker, stderr, func(_ context.Context, lease *redlock.Lease) (err error) {
		warnOfOneShard()
		s.report(stderr, false, "acquired %q after %v", lease.Key(), time.Since(begun).Round(time.Millisecond))
		if interruption() != nil {
			return errUnsuccessful
		}
		status, terminated, err = s.runCommand(path, lease, signals, stderr)
		// After the lease has ended, the library reports the loss instead of errUnsuccessful.
		if err == nil && (terminated || status.Code != 0 || status.AskedToExit) && lease.Remaining() > 0 {
			return errUnsuccessful
		}
		return err
	})
	if sig := interruption(); sig != nil {
		return child.Interrupted(sig), nil
	}
	locksKey := s.slots == 0 // a semaphore locks other keys
	if locksKey && s.isSilentSkip(err, stderr) && admin.NeverExpires(context.Background(), locker, s.nodes, s.prefix.Text, s.key) {
		s.report(stderr, true, "warning: key %q holds a value without expiry, which blocks every run: "+
			"it may be another program's data, so find its owner, or use another KEY on all hosts", s.prefix.Text+s.key)
	}
	if err == errUnsuccessful {
		err = nil
	}
	if terminated {
		return status, &terminatedError{s.key, err}
	}
	if err == nil {
		s.report(stderr, false, "released the lock; the command's exit status is %d", status.Code)
	}
	return status, err
}

// errUnsuccessful keeps package jobs from recording a failed or interrupted command as a success.
var errUnsuccessful = errors.New("the command did not succeed")

// runCommand runs the executable at path while lease lasts, and forwards signals to it. It reports
// whether the command was terminated because the lease was lost or about to expire.
func (s execSettings) runCommand(path string, lease *redlock.Lease, signals <-chan os.Signal, stderr io.Writer) (status child.Status, terminated bool, err error) {
	limit := newTimeLimit(lease, s.config.TTL, clock.System{})
	guardian, err := child.StartGuardian()
	if err != nil {
		s.report(stderr, true, "warning: the command can outlast the lock if %s is killed or paused: %v", programName, err)
	}
	defer func() { terminated = guardian.Dismiss() || terminated }()
	if lease.Remaining() == 0 {
		return status, false, nil
	}
	p, err := child.Start(child.Command{
		Path: path,
		Args: s.command,
		Env:  append(os.Environ(), "REDLOCK_KEY="+lease.Key(), fmt.Sprint("REDLOCK_FENCE=", int64(lease.Fence()))),

		TimeLeft: limit.left,
		Guardian: guardian,
	})
	if err != nil {
		return status, false, &startError{s.command[0], err}
	}
	defer p.Close()
	status, terminated = supervise(p, limit, signals, func() {
		s.report(stderr, isTerminal(stderr), "waiting up to %v for the command's remaining processes; Ctrl-C kills them", s.config.TTL)
	})
	return status, terminated, nil
}

// cancelOnSignal returns a context that the first signal cancels, and a function that stops reading
// signals and returns the one that arrived, or nil. The function may be called repeatedly. It does
// not cancel the context, because package jobs would then not record the command's success.
func cancelOnSignal(signals <-chan os.Signal) (context.Context, func() os.Signal) {
	ctx, cancel := context.WithCancel(context.Background())
	listening, stop := context.WithCancel(ctx)
	var received os.Signal
	done := make(chan struct{})
	go func() {
		defer close(done)
		select {
		case received = <-signals:
			cancel()
		case <-listening.Done():
		}
	}()
	return ctx, func() os.Signal {
		stop()
		<-done
		return received
	}
}

// report prints one of exec's messages to stderr if -v or important is set.
func (s execSettings) report(stderr io.Writer, important bool, format string, args ...any) {
	if s.verbose || important {
		fmt.Fprintf(stderr, "%s: %s\n", programName, fmt.Sprintf(format, args...))
	}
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
