//go:build unix

package main

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/quorumlock/quorumlock/internal/harness/poll"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
)

func TestExecPassesArgumentsStreamsAndStatus(t *testing.T) {
	h := newHost(t, "p:")
	h.write("plain", "echo ran")
	for _, test := range []struct {
		script string // X stands for "redlock exec"
		status int
		want   string
	}{
		{`X k -- true`, 0, ""},
		{`X k -- sh -c 'exit 7'`, 7, ""},
		{`X k -- sh -c 'kill -KILL $$'`, 137, ""},
		{`X k -- printf '[%s]' 'a b' '' '$HOME;*' --`, 0, "[a b][][$HOME;*][--]"},
		{`echo in | X k -- sh -c 'cat; echo err >&2' 2>e | tr a-z A-Z; cat e`, 0, "IN\nerr\n"},
		{`{ X k -- yes; echo $? >s; } | head -n 1; cat s`, 0, "y\n141\n"},                           // SIGPIPE is not ignored
		{`mkfifo p; true <p & exec 3>p; wait; X -v -at-least 1m tick -- echo ran 2>&3`, 0, "ran\n"}, // nobody reads stderr
		{`mkfifo q; true <q & exec 3>q; wait; redlock locks -match a -match b 2>&3`, 0, "no locks"},
		{`X k -- sh -c 'echo extra >&3' 3>f; cat f`, 0, "extra\n"},
		{`REDLOCK_FENCE=9 X -prefix p: 'ké y' -- sh -c 'echo "$REDLOCK_KEY/$REDLOCK_FENCE"'`, 0, "ké y/0\n"},
		{`X a -- X b -- printenv REDLOCK_KEY`, 0, "b\n"},
		{`X -ttl 100ms -at-least 100ms -nodes unix:///missing k -- true`, exitNoQuorum, "no quorum"}, // the limits are valid
		{`X k -- sh -c '(` + linger + `) >/dev/null 2>&1 &'`, 0, ""},
		{`X k -- missing`, exitNotFound, `redlock: cannot run "missing": executable file not found`},
		{`X k -- ./missing`, exitNotFound, "no such file"},
		{`X k -- 'echo hi'`, exitNotFound, "there is no shell"},
		{`X k -- ./plain`, exitNotExecutable, "permission denied"},
		{`chmod +x plain; X k -- ./plain`, exitNotExecutable, "#!/bin/sh"},
		{`X -wait 1h ` + strings.Repeat("k", 1025) + ` -- true`, 2, "the limit is 1024"},
		{`X k -- true`, 0, ""}, // each case has released the lock
	} {
		h.check(strings.ReplaceAll(test.script, "X ", "redlock exec "), test.status, test.want)
	}
}

func TestExecReportsHeldLockOrWaits(t *testing.T) {
	h := newHost(t, "other:")
	holder, _ := h.hold("")
	name := fmt.Sprintf("[%d]", holder.Process.Pid)
	h.check(`redlock exec k -- echo ran`, exitHeld, name)
	h.check(`redlock exec -wait 200ms k -- echo ran`, exitHeld, name)
	h.check(`redlock exec -at-least 20s k -- echo ran`, exitHeld, "skipped: still running")
	h.check(`redlock exec -prefix other: k -- true`, 0, "")
	h.check(`redlock locks`, 0, name)

	client := h.client(0)
	connections := func() int {
		n, _ := strconv.Atoi(client.InfoMap(t.Context(), "stats").Item("Stats", "total_connections_received"))
		return n
	}
	before := connections()
	waiters := []*script{
		h.start(`exec redlock exec -wait 1m k -- test -e go`),
		h.start(`exec redlock exec -wait 1m -at-least 20s k -- test -e go`),
		h.start(`exec redlock exec -wait 1m k -- echo ran`),
	}
	poll.Until(h, "the waiters to connect", func() bool { return connections() >= before+len(waiters) })
	waiters[2].signal(syscall.SIGTERM)
	waiters[2].check(143, "")
	h.write("go", "")
	for _, s := range append(waiters[:2], holder) {
		s.check(0, "") // silent, because there is no terminal
	}
}

func TestExecReportsOutage(t *testing.T) {
	h := newHost(t)
	h.check(`redlock exec -prefix unused: -wait 0 k -- echo ran`, exitNoQuorum, "quarantined")
	h.must(h.servers[0].Kill())
	h.check(`redlock exec k -- true`, 0, "")
	h.must(h.servers[1].Kill())
	for _, flags := range []string{"", "-wait 100ms", "-at-least 20s", "-wait 100ms -at-least 20s"} {
		h.check(`redlock exec `+flags+` k -- echo ran`, exitNoQuorum, "connection refused")
	}
}

func TestExecRunsTickOnOneHost(t *testing.T) {
	h := newHost(t)
	h.check(`redlock exec -at-least 30s k -- missing`, exitNotFound, "not found")
	h.check(`for i in 1 2 3 4 5; do { redlock exec -at-least 30s k -- true; echo $?; } & done | sort | xargs`,
		0, "0 75 75 75 75\n")
	h.check(`redlock exec -at-least 30s k -- echo ran`, exitHeld, "")
	h.check(`redlock exec k -- true`, 0, "")
	h.check(`redlock exec -at-least 30s -wait 1m k -- echo ran`, exitHeld, "")
}

func TestExecAfterInitAndFlush(t *testing.T) {
	h := newHost(t)
	h.check(`redlock init -unused -prefix p: -max-ttl 2m -fenced`, 0, "locks can be acquired\n")
	h.check(`redlock doctor -prefix p: -max-ttl 2m -fenced | grep verdict`, 0, "3 of 3 nodes may vote")
	const run = `redlock exec -prefix p: -max-ttl 2m -fenced -at-least 1m `
	h.check(run+`k -- sh -c 'test "$REDLOCK_FENCE" -gt 0'`, 0, "")
	for i := range h.servers {
		h.must(h.client(i).FlushAll(t.Context()).Err())
	}
	h.check(run+`k -- echo ran`, exitNoQuorum, "quarantined")
}

// The quarantine starts when the first host connects.
func TestExecRunsTickOnceAfterWaitingOutQuarantine(t *testing.T) {
	if testing.Short() {
		t.Skip("depends on timing")
	}
	h := newUnusedHost(t, redisproc.Options{})
	h.check(`for i in 1 2 3; do { redlock exec -max-ttl 4s -wait 1m -at-least 4s k -- true; echo $?; } & done | sort | xargs`, 0, "0 75 75\n")
}

func TestExecLosesNoUpdateWhileMasterIsKilled(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	const processes, rounds = 20, 3
	h := newHost(t)
	h.write("count", "0")
	h.write("add", `n=$(cat count); sleep 0.02; echo $((n + 1)) >count; echo $REDLOCK_FENCE >>fences`)
	var all []*script
	for range processes {
		all = append(all, h.start(strings.Repeat(`redlock exec -fenced -wait 80s count -- sh add && `, rounds)+"true"))
	}
	poll.Until(h, "the first updates", func() bool { return strings.Count(h.read("fences"), "\n") >= 5 })
	h.must(h.servers[0].Kill())
	before := strings.Count(h.read("fences"), "\n")
	for _, s := range all {
		s.check(0, "")
	}
	if n := h.awaitNumber("count"); n != processes*rounds || before >= n {
		t.Errorf("counted to %d, and to %d before the kill; want %d", n, before, processes*rounds)
	}
	var fences []int64
	for text := range strings.FieldsSeq(h.read("fences")) {
		n, _ := strconv.ParseInt(text, 10, 64)
		fences = append(fences, n)
	}
	if !slices.IsSorted(fences) || len(slices.Compact(fences)) != processes*rounds {
		t.Errorf("fencing tokens do not increase: %s", h.read("fences"))
	}
}

func TestExecForwardsSignals(t *testing.T) {
	h := newHost(t)
	h.write("traps", `for s in INT HUP QUIT USR1 USR2; do trap "echo $s >>got" $s; done; trap 'exit 3' TERM; echo $$ >pid; `+linger)
	s := h.start(`ulimit -c 0; exec redlock exec k -- sh traps 2>/dev/null`)
	h.awaitNumber("pid")
	for name, sig := range map[string]syscall.Signal{
		"INT": syscall.SIGINT, "HUP": syscall.SIGHUP, "QUIT": syscall.SIGQUIT, "USR1": syscall.SIGUSR1, "USR2": syscall.SIGUSR2,
	} {
		s.signal(sig)
		poll.Until(h, "SIG"+name, func() bool { return strings.Contains(h.read("got"), name) })
	}
	s.signal(syscall.SIGTERM)
	s.check(3, "")
	h.check(`redlock exec k -- true`, 0, "")
}

func TestExecKeepsHangupIgnored(t *testing.T) {
	newHost(t).check(`trap '' HUP; redlock exec k -- sh -c 'kill -HUP $$ $PPID; echo survived'`, 0, "survived\n")
}

func TestExecKeepsLockUntilInterruptedGroupExits(t *testing.T) {
	h := newHost(t)
	h.write("worker", `trap 'while kill -0 $PPID; do sleep 0.02; done; redlock exec k -- true; echo $? >status; exit' TERM; echo $$ >pid; `+linger)
	s := h.start(`exec redlock exec -ttl 30s k -- sh -c 'sh worker; true' 2>/dev/null`)
	h.awaitNumber("pid")
	s.signal(syscall.SIGTERM)
	s.check(143, "")
	if got := h.read("status"); got != "75\n" {
		t.Errorf("another exec during the worker's cleanup ended with %q, want 75", got)
	}
}

func TestExecStopsGroupBeforeNextHolderStarts(t *testing.T) {
	if testing.Short() {
		t.Skip("depends on timing")
	}
	h := newHost(t)
	proxies, nodes := h.startProxies()
	h.write("worker", `trap 'echo TERM >>log' TERM; echo $$ >pid; while [ -e redlock ]; do echo old >>log; sleep 0.01; done`)
	old := h.start(`redlock exec -ttl 10s -nodes '` + nodes + `' k -- sh -c 'sh worker 2>/dev/null; true'`)
	h.awaitNumber("pid")
	next := h.start(`redlock exec -wait 1m k -- sh -c 'echo new >>log; sleep 0.3'`)
	for _, p := range proxies {
		p.Hole(redisproc.Both)
	}
	// On a busy host, the lease can expire between SIGKILL and the release. The message
	// then reports the expiry before the failed renewal.
	old.check(exitLost, `extend "k": no quorum`)
	if got := old.output.String(); !strings.HasPrefix(got, "redlock: terminated the command: ") {
		t.Errorf("output is %q, want it to report that the command was terminated", got)
	}
	next.check(0, "")
	if got := slices.Compact(strings.Fields(h.read("log"))); !slices.Equal(got, []string{"old", "TERM", "old", "new"}) {
		t.Errorf("log is %q, want the old worker to get SIGTERM and end before the new one starts", got)
	}
}

func TestExecReportsFreedLock(t *testing.T) {
	if testing.Short() {
		t.Skip("depends on timing")
	}
	h := newHost(t)
	s, _ := h.hold("-ttl 4s")
	h.check(`redlock free -yes k`, 0, "freed on")
	s.check(exitLost, "a majority of nodes no longer holds the lock")

	// This command ends before the next renewal.
	h.check(`redlock exec -ttl 30s k -- redlock free -yes k`, exitLost, "lease lost")
}

func TestExecAllowsUnidentifiedNodes(t *testing.T) {
	h := newUnusedHost(t, redisproc.Options{})
	for i := range h.servers {
		h.must(h.client(i).Do(t.Context(), "acl", "setuser", "default", "-info").Err())
	}
	h.check(`redlock exec k -- echo ran`, exitNoQuorum, "AllowUnidentified")
	h.check(`redlock exec -allow-unidentified k -- echo ran`, 0, "ran")
}

func TestExecReplacesOnlyHeldStatus(t *testing.T) {
	h := newHost(t)
	h.hold("")
	h.check(`redlock exec k -E 0 -- echo ran`, 0, "")
	h.check(`redlock exec k -E 0 -v -wait 100ms -- echo ran`, 0, "waiting up to 100ms")
	h.check(`redlock exec k -E 9 -- echo ran`, 9, "held by")
	h.check(`redlock exec other -E 0 -- sh -c 'exit 75'`, 75, "")
	h.check(`redlock exec other -E 0 -prefix unused: -max-ttl 1h -- echo ran`, exitNoQuorum, "quarantined")
	h.check(`redlock exec -v third -- true 2>&1 | cut -d ' ' -f 2 | xargs`, 0, "acquired released\n")
}

func TestExecSharesLockAmongReaders(t *testing.T) {
	h := newHost(t)
	reader, _ := h.hold("-shared")
	h.check(`redlock exec -shared k -- true`, 0, "")
	h.check(`redlock exec k -- echo ran`, exitHeld, "held by readers")
	h.check(`redlock exec w -- redlock exec -shared -wait 100ms w -- echo ran`, exitHeld, "held by")
	h.check(`redlock exec -shared -ttl 30s lost -- redlock free lost -yes`, exitLost, "lease lost")
	h.write("go", "")
	reader.check(0, "")
	h.check(`redlock exec k -- true`, 0, "")
}

func TestExecLimitsSlots(t *testing.T) {
	h := newHost(t)
	const slot = `redlock exec -slots 2 k `
	holder, _ := h.hold("-slots 2")
	h.check(slot+`-- printenv REDLOCK_KEY`, 0, "k:slot:")
	h.check(slot+`-- `+slot+`-- echo ran`, exitHeld, "no free slot (2 in total)")
	waiter := h.start(slot + `-- ` + slot + `-v -wait 1m -- test -e go`)
	waiter.awaitOutput("waiting")
	h.write("go", "")
	holder.check(0, "")
	waiter.check(0, "acquired")
}
