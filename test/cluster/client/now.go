package client

import (
	"time"

	"golang.org/x/sys/unix"
)

// Now returns a reading of the host's monotonic clock. Readings are comparable
// across processes, unlike those of package time, which are relative to the
// start of each process.
func Now() time.Duration {
	var t unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_MONOTONIC, &t); err != nil {
		panic(err) // every supported platform has CLOCK_MONOTONIC
	}
	return time.Duration(t.Nano())
}
