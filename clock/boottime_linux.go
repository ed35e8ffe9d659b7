package clock

import (
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// A system call on every clock read would cost more than the rest of an
// acquire. The boot clock advances with the monotonic clock while the machine
// is awake, so boottime extrapolates from a cached sample. It takes a new
// sample after bootAge, or if the wall and monotonic clocks diverge by
// bootSlip, as they do after a suspend.
const (
	bootAge  = 10 * time.Millisecond
	bootSlip = time.Millisecond
)

// A sample is a boot clock reading and the time it was taken.
type sample struct {
	at   time.Time
	boot time.Duration
}

var lastSample atomic.Pointer[sample]

// boottime returns the time from boot until now, including time spent
// suspended. It returns 0 if the boot clock is unavailable.
func boottime(now time.Time) time.Duration {
	if s := lastSample.Load(); s != nil {
		mono, wall := now.Sub(s.at), now.Round(0).Sub(s.at.Round(0))
		if canExtrapolate(mono, wall) {
			return s.boot + mono
		}
	}
	var ts unix.Timespec
	if unix.ClockGettime(unix.CLOCK_BOOTTIME, &ts) != nil {
		// Some seccomp profiles block this call. Upper can still detect a
		// suspend from the wall clock.
		return 0
	}
	s := &sample{at: now, boot: time.Duration(ts.Nano())}
	lastSample.Store(s)
	return s.boot
}

// canExtrapolate reports whether a boot clock sample is still usable after the
// monotonic clock has advanced by mono and the wall clock by wall.
func canExtrapolate(mono, wall time.Duration) bool {
	return mono >= 0 && mono < bootAge && (wall-mono).Abs() < bootSlip
}
