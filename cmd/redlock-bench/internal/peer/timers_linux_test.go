package peer

import (
	"io"
	"os"
	"sync"
	"syscall"
	"testing"
	"time"
	"unsafe"
)

// sharpenTimers wakes the Go runtime every 100 µs until b ends.
//
// On Linux, an idle runtime sleeps for whole milliseconds. Its timers would then bunch the
// arrivals, and a proxy would add more delay for the library that uses less CPU time.
func sharpenTimers(b *testing.B) {
	const clockMonotonic = 1
	fd, _, errno := syscall.Syscall(syscall.SYS_TIMERFD_CREATE, clockMonotonic, syscall.O_NONBLOCK|syscall.O_CLOEXEC, 0)
	if errno != 0 {
		b.Fatal(os.NewSyscallError("timerfd_create", errno))
	}
	ticks := os.NewFile(fd, "timerfd")
	var reading sync.WaitGroup
	reading.Go(func() { io.Copy(io.Discard, ticks) })
	b.Cleanup(func() {
		ticks.Close()
		reading.Wait()
	})

	period := syscall.NsecToTimespec(int64(100 * time.Microsecond))
	setting := struct{ interval, first syscall.Timespec }{period, period}
	_, _, errno = syscall.Syscall6(syscall.SYS_TIMERFD_SETTIME, fd, 0, uintptr(unsafe.Pointer(&setting)), 0, 0, 0)
	if errno != 0 {
		b.Fatal(os.NewSyscallError("timerfd_settime", errno))
	}
}
