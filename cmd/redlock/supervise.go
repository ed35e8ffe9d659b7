package main

import (
	"os"
	"syscall"
	"time"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/child"
)

// A processGroup is a running command and its process group. *child.Process implements it.
type processGroup interface {
	Signal(os.Signal)
	Kill()
	Exited() <-chan child.Status
	Empty() bool
}

// supervise forwards signals to g, sends it SIGTERM when the lease ends, and kills it when limit runs out. It
// returns the command's status once the lock may be released, and whether it terminated g because of the lease.
//
// If the command has exited and other processes of g remain a second later, supervise calls
// waiting. It does so in another goroutine, because a write to a paused terminal blocks.
func supervise(g processGroup, limit *timeLimit, signals <-chan os.Signal, waiting func()) (status child.Status, terminated bool) {
	var (
		exitedAt time.Time        // when the command itself exited
		drain    bool             // wait for the rest of the group too, not only the command
		killed   bool             // the group has been killed
		deadline <-chan time.Time // when to kill the group, however long the lease lasts
		lost     = limit.lease.Context().Done()
		ttl      = limit.ttl
	)
	// Poll, because a timer would not account for a system suspend.
	check := time.NewTicker(min(ttl/100, 50*time.Millisecond))
	defer check.Stop()
	kill := func() { g.Kill(); killed = true }
	for exitedAt.IsZero() || drain && !killed && !g.Empty() {
		switch {
		case killed:
		case limit.left() <= 0:
			terminated = true
			kill()
		case lost == nil && !terminated:
			terminated, drain = true, true
			g.Signal(syscall.SIGTERM)
		}
		select {
		case status = <-g.Exited():
			// Wait for the group after a failure, which may leave workers behind. That includes
			// Ctrl-C: if the command had the terminal, only its status shows the interrupt.
			exitedAt, drain = time.Now(), drain || status.Code != 0
			deadline = time.After(ttl)
			defer time.AfterFunc(time.Second, waiting).Stop()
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
	return status, terminated
}
