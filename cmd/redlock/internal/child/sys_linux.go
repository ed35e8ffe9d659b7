package child

import (
	"runtime"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

const getModes, setModes = unix.TCGETS, unix.TCSETS

func getForeground(fd int) (int, error) {
	group, err := unix.IoctlGetUint32(fd, unix.TIOCGPGRP)
	return int(group), err
}

// bindToParent makes the command die with this process, and makes this process adopt
// the command's orphans.
func bindToParent(attr *syscall.SysProcAttr) {
	attr.Pdeathsig = syscall.SIGKILL
	unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) // on failure, init reaps them
}

// sharedClock is a clock that all processes share, and that runs during a system suspend.
const sharedClock = unix.CLOCK_BOOTTIME

// ownExecutable returns a path of this program that survives an upgrade. A process started
// from it has another name, so "pkill redlock" spares it.
func ownExecutable() (string, error) { return "/proc/self/exe", nil }

// An action is the kernel's struct sigaction. The zero value is the default action.
// Package os/signal can neither read nor restore the action of a stop signal.
type action struct {
	handler uintptr
	_       [7]uintptr
}

const ignoreHandler = 1 // SIG_IGN

func sigaction(sig syscall.Signal, set, old *action) bool {
	const maskSize = 8 // MIPS, which has another layout, rejects this size
	_, _, errno := unix.RawSyscall6(unix.SYS_RT_SIGACTION, uintptr(sig), uintptr(unsafe.Pointer(set)), uintptr(unsafe.Pointer(old)), maskSize, 0, 0)
	return errno == 0
}

// shellHandlesStops reports whether this process may stop. A shell ignores SIGTSTP in
// children that it could not resume, such as command substitutions. Call it before
// catching that signal.
func shellHandlesStops() bool {
	var current action
	return sigaction(syscall.SIGTSTP, nil, &current) && current.handler != ignoreHandler
}

// stopSelf stops this process with sig, which must be ignored, and returns when it
// continues. The kernel discards the signal if no shell could resume the process.
func stopSelf(sig syscall.Signal) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	sigaction(sig, &action{}, nil)
	unix.Tgkill(unix.Getpid(), unix.Gettid(), sig)
}
