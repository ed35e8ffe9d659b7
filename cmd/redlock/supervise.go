package main

import (
	"context"
	"os"
	"syscall"
	"time"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/child"
)

// A group is a running command and its process group. *child.Process implements it.
type group interface {
	Signal(os.Signal)
	Kill()
	Exited() <-chan child.Status
	Empty() bool
}

// A validity tells how long the command may run. *redlock.Lease implements it.
type validity interface {
	Remaining() time.Duration
	Context() context.Context
}

// termMargin returns the remaining validity at which the command gets SIGTERM.
// Renewal starts with two thirds of the TTL left, so it has failed for a third.
func termMargin(ttl time.Duration) time.Duration { return ttl / 3 }

// killMargin returns the remaining validity at which the command gets SIGKILL. It
// allows for delays in scheduling this process.
func killMargin(ttl time.Duration) time.Duration { return ttl / 10 }

// checkInterval is the longest time between checks of the validity and the group.
// A timer alone would not account for a system suspend.
const checkInterval = 50 * time.Millisecond

// supervise forwards signals to g, and stops g before lease expires. It returns the
// command's status once the lock may be released, and whether it stopped the group
// because of the lease.
//
// It prints nothing, because a write to a full pipe or a paused terminal could block.
func supervise(g group, lease validity, ttl time.Duration, signals <-chan os.Signal) (status child.Status, stopped bool) {
	var (
		exited      bool             // the command itself has exited
		interrupted bool             // a signal has asked it to
		killed      bool             // the group has been killed
		deadline    <-chan time.Time // when to kill the group, however long the lease lasts
		lost        = lease.Context().Done()
	)
	kill := func() { g.Kill(); killed = true }
	for {
		// A shell that is interrupted leaves its children behind, still working.
		if exited && (killed || !interrupted || g.Empty()) {
			return status, stopped
		}
		left := lease.Remaining()
		switch {
		case killed:
		case left <= killMargin(ttl):
			stopped = true
			kill()
			continue
		case left <= termMargin(ttl) && !stopped:
			stopped, interrupted = true, true
			g.Signal(syscall.SIGTERM)
			deadline = time.After(left - killMargin(ttl))
		}
		check := checkInterval
		if !stopped && !killed {
			check = min(check, left-termMargin(ttl))
		}
		select {
		case status = <-g.Exited():
			exited, interrupted = true, interrupted || status.Signal != nil
			if deadline == nil {
				deadline = time.After(ttl)
			}
		case sig := <-signals:
			interrupted = true
			if exited {
				kill()
			} else {
				g.Signal(sig)
			}
		case <-deadline:
			kill()
		case <-lost:
			lost = nil
		case <-time.After(check):
		}
	}
}
