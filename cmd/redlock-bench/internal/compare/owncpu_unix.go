//go:build unix

package compare

import (
	"syscall"
	"time"
)

// ownCPUTime returns the CPU time of this process in seconds, or unknown on
// error. It has a resolution of a microsecond, whereas cpuTime counts ticks of
// 10 ms on Linux, which are too coarse for a process that is almost idle.
func ownCPUTime() float64 {
	var u syscall.Rusage
	if syscall.Getrusage(syscall.RUSAGE_SELF, &u) != nil {
		return unknown
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano()).Seconds()
}
