//go:build unix

package main

import (
	"fmt"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/quorumlock/quorumlock/internal/harness/poll"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
)

// enqueue starts a redlock that waits for the key k, and waits until all nodes list it
// as listening for its turn.
func (h *host) enqueue(flags, command string) *script {
	h.Helper()
	s := h.start(`exec redlock exec -fair -wait 80s ` + flags + ` k -- sh -c '` + command + `'`)
	entry := regexp.MustCompile(fmt.Sprintf(` -l. .*\[%d\]\n`, s.Process.Pid))
	for i := range h.servers {
		c := h.client(i)
		poll.Until(h, "a waiter to join the queue", func() bool { return entry.MatchString(c.Get(h.Context(), "k:queue:{k}").Val()) })
	}
	return s
}

func TestExecFairRunsInOrderOfArrival(t *testing.T) {
	// A waiter that misses its turn is overtaken. Slow clocks on the servers
	// stretch a turn from 300 ms to 15 s.
	redisproc.RequireClock(t)
	h := newUnusedHost(t, redisproc.Options{SkewedClock: true})
	for _, s := range h.servers {
		h.must(s.SetClockRate(0.02))
	}
	h.skipQuarantine("")
	if got, want := h.runQueue("-fenced -max-ttl 2m"), "1 3 4 5"; got != want {
		t.Errorf("the waiters ran in the order %s, want %s", got, want)
	}
}

// runQueue starts six waiters, kills number 0 and interrupts number 2. It returns the
// order in which the others ran.
func (h *host) runQueue(flags string) string {
	holder, _ := h.hold("-fair " + flags)
	var waiters []*script
	for i := range 6 {
		waiters = append(waiters, h.enqueue(flags, fmt.Sprintf("echo %d >>order; echo $REDLOCK_FENCE >>fences", i)))
	}
	h.check(`redlock locks`, 0, "waiter 6")
	h.check(`redlock exec -fair `+flags+` k -- echo ran`, exitHeld, "held by")
	waiters[0].signal(syscall.SIGKILL)
	waiters[0].check(-1, "")
	waiters[2].signal(syscall.SIGTERM)
	waiters[2].check(143, "")
	for i := range h.servers { // otherwise a server could give a turn to a dead waiter
		c := h.client(i)
		poll.Until(h, "the subscriptions of two waiters to end", func() bool {
			list, _ := c.Do(h.Context(), "client", "list", "type", "pubsub").Text()
			return strings.Count(list, "\n") == len(waiters)-2
		})
	}
	h.write("go", "")
	for _, s := range []*script{holder, waiters[1], waiters[3], waiters[4], waiters[5]} {
		s.check(0, "")
	}
	h.check(`sort -c -n -u fences`, 0, "")
	return strings.Join(strings.Fields(h.read("order")), " ")
}

func TestExecFairWithAtLeastRunsTickOnce(t *testing.T) {
	h := newHost(t)
	holder, _ := h.hold("-fair")
	queued := h.enqueue("", "true")
	ticks := h.start(`for i in 1 2 3; do { redlock exec -fair -wait 80s -at-least 30s k -- true; echo $?; } & done | sort | xargs`)
	h.write("go", "")
	holder.check(0, "")
	queued.check(0, "")
	ticks.check(0, "0 75 75\n")
}

func TestExecAcceptsAnyBraces(t *testing.T) {
	h := newHost(t)
	for _, key := range []string{"a}b", "{}x", "a{b", "}{"} {
		h.check(`redlock exec -fair -fenced -at-least 20s '`+key+`' -- echo ran`, 0, "ran")
	}
}

func TestExecFairRejectsReservedNames(t *testing.T) {
	h := newHost(t)
	for _, flags := range []string{"", "-wait 1h", "-wait 1h -at-least 20s"} {
		for key, want := range map[string]string{
			"quorumlock:waiting": "is reserved by",
			"k:queue:{k}":        `is reserved for the queue of key "k"`,
			"a}b:queue:242117":   `is reserved for the queue of key "a}b"`,
		} {
			h.check(`redlock exec -fair `+flags+` '`+key+`' -- echo ran`, 2, want)
		}
	}
}
