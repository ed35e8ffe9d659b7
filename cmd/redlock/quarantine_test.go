//go:build unix

package main

import (
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/poll"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
)

const waitingLine = "for a quarantine to end"

func TestExecWaitsOutFirstUseAndRestart(t *testing.T) {
	h := newUnusedHost(t, redisproc.Options{})
	const run = `redlock exec -max-ttl 3s k -- echo ran`
	h.check(run, 0, "ran\n")
	if testing.Short() {
		return
	}
	h.check(run+` 2>&1 | xargs`, 0, "ran\n")
	h.must(h.servers[0].Kill())
	h.must(h.servers[1].Restart(t.Context(), redisproc.Wipe))
	h.check(run+` 2>log && wc -l <log && cat log`, 0, "1\nredlock: waiting up to ")
}

func TestSignalEndsWaitForQuarantine(t *testing.T) {
	h := newUnusedHost(t, redisproc.Options{})
	for sig, flags := range map[syscall.Signal]string{syscall.SIGTERM: "", syscall.SIGHUP: "-at-least 1h"} {
		s := h.start(`exec redlock exec -max-ttl 58s ` + flags + ` k -- touch ran`)
		s.awaitOutput(waitingLine)
		s.signal(sig)
		s.check(128+int(sig), waitingLine)
	}
	h.check(`test -e ran`, 1, "")
	h.check(`redlock exec -max-ttl 58s -wait 0 k -- true`, exitNoQuorum, "quarantined") // the signals did not wait for its end
}

func TestExecDoesNotWaitInVain(t *testing.T) {
	for name, test := range map[string]struct {
		flags, want string
		fault       func(*redisproc.Server) error // of two servers
	}{
		"wait 0":          {"-wait 0", "quarantined", nil},
		"long quarantine": {"-max-ttl 1h", "quarantined", nil},
		"dead":            {"", "connection refused", (*redisproc.Server).Kill},
		"hung":            {"", "no quorum", (*redisproc.Server).Stop},
		"clock ahead":     {"", "ahead of this machine's clock", func(s *redisproc.Server) error { return s.StepClock(time.Hour) }},
	} {
		t.Run(name, func(t *testing.T) {
			o := redisproc.Options{SkewedClock: name == "clock ahead"}
			if o.SkewedClock {
				redisproc.RequireClock(t)
			}
			h := newUnusedHost(t, o)
			for _, s := range h.servers[1:] {
				if test.fault != nil {
					h.must(test.fault(s))
				}
			}
			if name == "hung" { // with the default dial timeout
				test.flags = "-nodes " + h.servers[0].Addr() + "," + h.servers[1].Addr() + "," + h.servers[2].Addr()
			}
			s := h.start(`redlock exec ` + test.flags + ` k -- echo ran`)
			s.check(exitNoQuorum, test.want)
			if out := s.output.String(); strings.Contains(out, "waiting") {
				t.Errorf("got %q, want no wait", out)
			}
		})
	}
}

func TestFourHostsRunOnceAfterQuarantine(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	for flags, command := range map[string]string{"-at-least 1m": "true", "": `sh -c '` + linger + `'`} {
		t.Run(flags, func(t *testing.T) {
			h := newUnusedHost(t, redisproc.Options{})
			hosts := h.start(`for i in 1 2 3 4; do { redlock exec -max-ttl 5s ` + flags + ` k -- ` + command + `; echo $? >>statuses; } & done; wait`)
			poll.Until(h, "three hosts to exit", func() bool { return strings.Count(h.read("statuses"), "\n") >= 3 })
			h.write("go", "")
			hosts.check(0, waitingLine)
			h.check(`sort statuses | xargs`, 0, "0 75 75 75\n")
		})
	}
}
