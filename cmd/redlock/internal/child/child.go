// Package child runs a command on behalf of this process, so that the command can
// be stopped at any time and otherwise behaves as if the user had started it.
//
// On Linux, macOS and the BSDs, the command gets its own process group. It can still
// use the terminal, and is suspended and resumed together with this process. On Windows,
// it gets a job object, whose processes can only be killed. Other systems are not supported.
//
// The command has time left while Command.TimeLeft is positive; for redlock, until just before its lock expires.
// A guardian is a second process that kills the command if this process dies, or is paused until no time is left.
// To lend the terminal is to put the command's group in the foreground, and to reclaim it is to undo that.
//
// The package changes process-wide signal handling and reaps all children, so a
// program can start only one command, its [Guardian], and no other processes.
package child

import (
	"os"
	"os/exec"
	"os/signal"
	"syscall"
	"time"
)

// A Command describes the command to start. It inherits the standard streams.
type Command struct {
	Path string   // the executable
	Args []string // the arguments, starting with the command's name
	Env  []string // the environment, as NAME=value entries; the last entry for a name wins

	// TimeLeft returns how much longer the command may run. Unless that is positive, a stopped
	// command is not resumed. It must not be nil, and must be safe for concurrent use.
	TimeLeft func() time.Duration

	// Guardian, if not nil, is a helper process that kills the command if this process dies, or is
	// paused until TimeLeft runs out.
	Guardian *Guardian
}

// cmd returns an unstarted exec.Cmd for c that uses this process's standard streams.
func (c Command) cmd() *exec.Cmd {
	return &exec.Cmd{Path: c.Path, Args: c.Args, Env: c.Env, Stdin: os.Stdin, Stdout: os.Stdout, Stderr: os.Stderr}
}

// A Status describes how a command ended.
type Status struct {
	Code   int       // the exit status, or 128 plus the number of Signal
	Signal os.Signal // the signal that ended the command, or nil

	AskedToExit bool // Process.Signal was called before the command ended, so its work may be unfinished
	// hadTerminal is set if a signal ended the command while it was in the terminal's foreground, and Process.Signal
	// was never called. If that was a Ctrl-C, it missed this process's group, so RaiseInterrupt passes it on.
	hadTerminal bool
}

// Interrupted returns the status of a command that sig, which must be a syscall.Signal, has ended.
func Interrupted(sig os.Signal) Status {
	return Status{Code: 128 + int(sig.(syscall.Signal)), Signal: sig}
}

// NotifyTermination catches the signals that ask a process to exit, and returns their channel. If
// SIGHUP or SIGINT is ignored, as under nohup, it stays ignored, also for the command.
func NotifyTermination() <-chan os.Signal {
	signals := make(chan os.Signal, 8)
	for _, sig := range terminationSignals {
		if !signal.Ignored(sig) {
			signal.Notify(signals, sig)
		}
	}
	return signals
}
