//go:build darwin || dragonfly || freebsd || netbsd || openbsd

package child

import (
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

const getModes, setModes = unix.TIOCGETA, unix.TIOCSETA

// getForeground returns the ID of the foreground process group of the terminal fd.
func getForeground(fd int) (int, error) { return unix.IoctlGetInt(fd, unix.TIOCGPGRP) }

// bindToParent does nothing, so only a Guardian ends the command if this process is killed.
func bindToParent(*syscall.SysProcAttr) {}

// findDescendants would list this process's descendants. It returns nil here, so only the command's group is known.
func findDescendants([]descendant) []descendant { return nil }

// findMarked would find processes by their environment. It returns nil, so the guardian kills only the command's group.
func findMarked(string, int) []descendant { return nil }

// ownExecutable returns the path of this program.
func ownExecutable() (string, error) { return os.Executable() }

// shellHandlesStops reports whether a shell could resume this process if it stopped. None can
// resume the group of a session leader, such as a command that ssh has started.
func shellHandlesStops() bool {
	session, err := unix.Getsid(0)
	return err == nil && session != ownGroup()
}

// stopSelf stops this process and returns when it continues. It uses SIGSTOP, because
// package os/signal cannot restore the default action of other stop signals.
func stopSelf(syscall.Signal) { unix.Kill(unix.Getpid(), unix.SIGSTOP) }
