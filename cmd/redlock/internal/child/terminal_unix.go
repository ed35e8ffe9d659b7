//go:build linux || darwin || dragonfly || freebsd || netbsd || openbsd

package child

import (
	"os"

	"golang.org/x/sys/unix"
)

// A terminal is this process's controlling terminal, whose foreground can be lent to
// the command. A nil *terminal means that there is none; it is never lent.
//
// Its methods ignore errors, which occur only after a hangup. Those that change the
// terminal require SIGTTOU to be ignored.
type terminal struct {
	fd    int           // the terminal's file descriptor
	lent  bool          // the command has been given the foreground, and reclaim has not been called since
	modes *unix.Termios // the terminal's settings when it was last lent; nil if unknown
}

// openTerminal returns the controlling terminal, or nil.
func openTerminal() *terminal {
	fd, err := unix.Open("/dev/tty", unix.O_RDWR|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil
	}
	return &terminal{fd: fd}
}

func (t *terminal) close() {
	if t != nil {
		unix.Close(t.fd)
	}
}

// ownGroup returns the ID of this process's group.
func ownGroup() int { return unix.Getpgrp() }

// toOwnGroup is the pid argument with which kill signals this process's group. The negated group ID
// would not do: in a container it can be -1, which means every process.
const toOwnGroup = 0

// isForegroundTerminal reports whether f is the controlling terminal, with this process in the
// foreground.
func isForegroundTerminal(f *os.File) bool {
	return (&terminal{fd: int(f.Fd())}).foreground() == ownGroup()
}

// foreground returns the ID of the group in the foreground, or -1.
func (t *terminal) foreground() int {
	if t == nil {
		return -1
	}
	group, err := getForeground(t.fd)
	if err != nil {
		return -1
	}
	return group
}

// isLent reports whether the command was given the foreground, with no call of reclaim since.
func (t *terminal) isLent() bool { return t != nil && t.lent }

// beginLoan marks the terminal as lent to the command, and saves its settings for restoreModes.
func (t *terminal) beginLoan() {
	t.lent, t.modes = true, nil
	if modes, err := unix.IoctlGetTermios(t.fd, getModes); err == nil {
		t.modes = modes
	}
}

// lend puts the command's process group in the terminal's foreground, until reclaim is called.
func (t *terminal) lend(group int) {
	t.beginLoan()
	unix.IoctlSetPointerInt(t.fd, unix.TIOCSPGRP, group)
}

// reclaim takes a lent terminal back for this process's group, and reports whether it has. It does
// so only if isBorrower accepts the current foreground group as the command's. That group may
// instead be the shell's, if this process was paused or a script that started it was killed.
func (t *terminal) reclaim(isBorrower func(group int) bool) bool {
	if !t.isLent() {
		return false
	}
	t.lent = false
	if !isBorrower(t.foreground()) {
		return false
	}
	return unix.IoctlSetPointerInt(t.fd, unix.TIOCSPGRP, ownGroup()) == nil
}

// restoreModes undoes the command's changes to the terminal's settings, such as raw mode.
func (t *terminal) restoreModes() {
	if t.modes != nil {
		unix.IoctlSetTermios(t.fd, setModes, t.modes)
	}
}
