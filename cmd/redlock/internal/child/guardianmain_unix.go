//go:build linux || darwin || dragonfly || freebsd || netbsd || openbsd

package child

import (
	"encoding/binary"
	"os"
	"os/signal"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// guardianName is os.Args[0] of a guardian process. os.Args[1] is its Guardian.envMark.
const guardianName = "lock-guardian"

// init runs the guardian instead of main if this process was started as one.
func init() {
	if len(os.Args) == 2 && os.Args[0] == guardianName {
		guard(os.Args[1])
		os.Exit(0)
	}
}

// An order is a message that tells a guardian what to kill, and when. The zero order makes it exit
// without killing. An order is small enough to pass through a pipe in one piece.
type order struct {
	Group, Session int64         // the IDs of the command's process group and session
	Spared         int64         // the process group of the guardian's parent, which must not be killed
	Deadline       time.Duration // when to kill the command, as a value of readSharedClock
}

// readSharedClock returns the time on a clock that this process and its guardian share.
func readSharedClock() time.Duration {
	var now unix.Timespec
	unix.ClockGettime(sharedClock, &now)
	return time.Duration(now.Nano())
}

// guard is the main function of a guardian. When the last deadline sent on standard input passes, or
// the parent dies, it kills the command's group and the groups of the session's processes that have
// envMark in their environment. It writes one byte when it is ready, and one if it kills the command.
func guard(envMark string) {
	signal.Ignore(terminationSignals...) // a service manager may signal all processes
	signal.Ignore(syscall.SIGPIPE)
	os.Stdout.Write([]byte{0})
	o := awaitDeadline()
	if o.Group <= 1 {
		return
	}
	os.Stdout.Write([]byte{0})
	syscall.Kill(-int(o.Group), syscall.SIGKILL)
	for _, d := range findMarked(envMark, int(o.Session)) {
		if d.group > 1 && d.group != int(o.Spared) {
			syscall.Kill(-d.group, syscall.SIGKILL)
		}
	}
}

// awaitDeadline reads the parent's orders, which say what to kill and when, from standard input. It returns the
// latest one when its Deadline has passed, when it is the zero order (kill nothing), or when the parent dies.
func awaitDeadline() (last order) {
	for {
		wait := 100 * time.Millisecond // wake often, because Poll's timeout does not count a system suspend
		if last.Group != 0 {
			wait = max(0, min(wait, last.Deadline-readSharedClock()))
		}
		// Read all orders before acting, in case this process was the one that was paused.
		switch n, err := unix.Poll([]unix.PollFd{{Events: unix.POLLIN}}, int(wait.Milliseconds())); {
		case err == syscall.EINTR:
		case n != 0:
			if binary.Read(os.Stdin, binary.NativeEndian, &last) != nil || last.Group == 0 {
				return last
			}
		case wait < time.Millisecond:
			return last
		}
	}
}
