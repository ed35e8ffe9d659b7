//go:build darwin || dragonfly || freebsd || openbsd

package child

import "golang.org/x/sys/unix"

// sharedClock is the ID of the clock on which this process and its guardian measure deadlines.
const sharedClock = unix.CLOCK_MONOTONIC
