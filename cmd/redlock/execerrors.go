package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os/exec"
	"strings"
	"syscall"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
	"github.com/quorumlock/quorumlock/internal/stored"
	"github.com/quorumlock/quorumlock/redlock"
)

// Exit statuses of the exec command, from sysexits.h and the shell.
const (
	exitNoQuorum      = 69
	exitLost          = 70
	exitHeld          = 75
	exitNotExecutable = 126
	exitNotFound      = 127
)

// errLate ends a try that has got the lock, but too late.
var errLate = errors.New("did not start the command: redlock was paused, and -wait has ended")

// A terminatedError reports that redlock ended the command because its lease was lost or expiring.
type terminatedError struct {
	key   string // the lock's key, as given on the command line
	cause error  // why the lock was lost; nil if the library saw no loss, as when the guardian killed the command
}

// Error says that exec terminated the user's command, and why the lock was lost or expiring.
func (e *terminatedError) Error() string {
	if e.cause == nil {
		return fmt.Sprintf("terminated the command: the lock on %q was not renewed in time; redlock may have been suspended or paused", e.key)
	}
	return "terminated the command: " + message(e.cause)
}

// A startError is a failure to find or execute the command.
type startError struct {
	name string // the command's name, as given
	err  error  // from looking up or starting the command
}

// notFound reports whether the command does not exist, as opposed to being not executable.
func (e *startError) notFound() bool {
	return errors.Is(e.err, exec.ErrNotFound) || errors.Is(e.err, fs.ErrNotExist)
}

func (e *startError) Error() string {
	cause := e.err
	for errors.Unwrap(cause) != nil { // the wrappers repeat the name
		cause = errors.Unwrap(cause)
	}
	text := fmt.Sprintf("cannot run %q: %v", stored.Excerpt(e.name), cause)
	if e.notFound() && strings.ContainsAny(e.name, " |;&$=") {
		text += " (there is no shell: pass separate arguments, or use sh -c)"
	} else if errors.Is(cause, syscall.ENOEXEC) {
		text += " (a script needs a first line such as #!/bin/sh)"
	}
	return text
}

// exitStatus returns exec's exit status if the command could not start, or the lock was lost or not
// acquired. An error that it does not recognize counts as a missing quorum.
func exitStatus(err error) int {
	start, failedToStart := errors.AsType[*startError](err)
	switch {
	case failedToStart && start.notFound():
		return exitNotFound
	case failedToStart:
		return exitNotExecutable
	case errors.Is(err, errLate): // not exitHeld, which -E 0 hides: no other host may have run the command
		return exitNoQuorum
	case redlock.Ran(err): // includes a terminatedError
		return exitLost
	case errors.Is(err, redlock.ErrHeld):
		return exitHeld
	}
	return exitNoQuorum
}

// message returns err's text for the user, without the names of packages, with the nodes' overlong
// errors shortened, and with any advice about TLS.
func message(err error) string {
	text, fromJobs := strings.CutPrefix(err.Error(), "jobs: ")
	if fromJobs {
		text = strings.Replace(text, ": redlock: ", ": ", 1) // the wrapped error's, which precedes the key
	}
	if failure, ok := errors.AsType[*redlock.AttemptError](err); ok {
		noQuorum := errors.Is(err, redlock.ErrNoQuorum)
		for _, vote := range failure.Votes {
			if vote.Err != nil {
				text = strings.Replace(text, vote.Err.Error(), cli.ShortenMessage(vote.Err.Error()), 1)
			}
			if advice := cli.TLSAdvice(vote.Err); noQuorum && advice != "" && !strings.Contains(text, advice) {
				text += " (" + advice + ")"
			}
		}
	}
	return cli.Printable(strings.TrimPrefix(text, "redlock: "))
}
