package main

import (
	"os"
	"syscall"
	"time"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/child"
	"github.com/quorumlock/quorumlock/redlock"
)

// A group is a running command and its process group. *child.Process implements it.
type group interface {
	Signal(os.Signal)
	Kill()
	Exited() <-chan child.Status
	Empty() bool
}

// termMargin returns the remaining validity at which the command gets SIGTERM.
// Renewal starts with two thirds of the TTL left, so it has failed for a third.
func termMargin(ttl time.Duration) time.Duration { return ttl / 3 }

// killMargin returns the remaining validity at which the command gets SIGKILL. It
// allows for delays in scheduling this process.
func killMargin(ttl time.Duration) time.Duration { return ttl / 10 }

// renewalGrace returns how long the validity must have been low before SIGTERM. After a
// pause, that gives an overdue renewal time to succeed.
func renewalGrace(ttl time.Duration) time.Duration { return ttl / 20 }

// supervise forwards signals to g, and stops g before lease expires. It returns the
// command's status once the lock may be released, and whether it stopped the group
// because of the lease.
//
// If the rest of the group takes long to exit, supervise calls waiting. It does so in
// another goroutine, because a write to a paused terminal blocks.
func supervise(g group, lease *redlock.Lease, ttl time.Duration, signals <-chan os.Signal, waiting func()) (status child.Status, stopped bool) {
	var (
		exitedAt time.Time        // when the command itself exited
		lowSince time.Time        // when the validity was first seen near termMargin
		drain    bool             // the rest of the group must exit too
		killed   bool             // the group has been killed
		deadline <-chan time.Time // when to kill the group, however long the lease lasts
		lost     = lease.Context().Done()
	)
	// Poll, because a timer would not account for a system suspend.
	check := time.NewTicker(min(ttl/100, 50*time.Millisecond))
	defer check.Stop()
	kill := func() { g.Kill(); killed = true }
	for exitedAt.IsZero() || drain && !killed && !g.Empty() {
		switch left := lease.Remaining(); {
		case killed:
		case left <= killMargin(ttl):
			stopped = true
			kill()
		case stopped:
		case left > termMargin(ttl)+renewalGrace(ttl):
			lowSince = time.Time{}
		case lowSince.IsZero():
			lowSince = time.Now()
		case time.Since(lowSince) >= renewalGrace(ttl):
			stopped, drain = true, true
			g.Signal(syscall.SIGTERM)
			deadline = time.After(left - killMargin(ttl))
		}
		select {
		case status = <-g.Exited():
			// A command that fails or is interrupted may leave workers behind. Only its
			// status shows a Ctrl-C, if it had the terminal.
			exitedAt, drain = time.Now(), drain || status.Code != 0
			if deadline == nil {
				deadline = time.After(ttl)
				defer time.AfterFunc(time.Second, waiting).Stop()
			}
		case sig := <-signals:
			drain = true
			if sig == os.Interrupt && !exitedAt.IsZero() && time.Since(exitedAt) >= time.Second {
				kill() // a new Ctrl-C, not the one that ended the command
			} else {
				g.Signal(sig)
			}
		case <-deadline:
			kill()
		case <-lost:
			lost = nil
		case <-check.C:
		}
	}
	return status, stopped
}
