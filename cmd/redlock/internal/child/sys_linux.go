package child

import (
	"runtime"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

const getModes, setModes = unix.TCGETS, unix.TCSETS

// getForeground returns the ID of the foreground process group of the terminal fd.
func getForeground(fd int) (int, error) {
	group, err := unix.IoctlGetUint32(fd, unix.TIOCGPGRP)
	return int(group), err
}

// bindToParent makes the command die with this process, and this process adopt the command's orphans.
func bindToParent(attr *syscall.SysProcAttr) {
	attr.Pdeathsig = syscall.SIGKILL
	unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) // on failure, init reaps them
}

// sharedClock is a clock that all processes share, and that runs during a system suspend.
const sharedClock = unix.CLOCK_BOOTTIME

// ownExecutable returns a path of this program that works even if an upgrade replaces the file. A
// process started from it has another name, so "pkill redlock" spares the guardian.
func ownExecutable() (string, error) { return "/proc/self/exe", nil }

// An action is the kernel's struct sigaction. The zero value is the default action.
// Package os/signal can neither read nor restore the action of a stop signal.
type action struct {
	handler uintptr    // the signal handler's address; 0 is SIG_DFL and 1 is SIG_IGN
	_       [7]uintptr // room for the other fields of struct sigaction
}

const ignoreHandler = 1 // SIG_IGN

// sigaction sets and reads the action of sig, and reports success. set and old may be nil.
func sigaction(sig syscall.Signal, set, old *action) bool {
	const maskSize = 8 // MIPS, which has another layout, rejects this size
	_, _, errno := unix.RawSyscall6(unix.SYS_RT_SIGACTION, uintptr(sig), uintptr(unsafe.Pointer(set)), uintptr(unsafe.Pointer(old)), maskSize, 0, 0)
	return errno == 0
}

// shellHandlesStops reports whether a shell could resume this process if it stopped. If not, as in
// a command substitution, the shell has left SIGTSTP ignored. Call it before catching that signal.
func shellHandlesStops() bool {
	var current action
	return sigaction(syscall.SIGTSTP, nil, &current) && current.handler != ignoreHandler
}

// stopSelf restores the default action of the stop signal sig, raises it, and returns when this
// process continues. The kernel discards the signal if no shell could resume the process. Call
// signal.Ignore(sig) first, or a later signal.Notify would not catch sig again.
func stopSelf(sig syscall.Signal) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	sigaction(sig, &action{}, nil)
	unix.Tgkill(unix.Getpid(), unix.Gettid(), sig)
}
