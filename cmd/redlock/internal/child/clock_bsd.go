//go:build darwin || dragonfly || freebsd || openbsd

package child

import "golang.org/x/sys/unix"

// sharedClock is a clock that all processes share.
const sharedClock = unix.CLOCK_MONOTONIC
