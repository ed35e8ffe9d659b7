package main

import (
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
)

// state returns the state of a process: 'T' if it is stopped, 'Z' if it has exited,
// or another letter.
func state(pid int) byte {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return 'Z'
	}
	return stat[strings.LastIndexByte(string(stat), ')')+2]
}

func (h *host) awaitState(pid int, want byte) {
	h.Helper()
	h.await(fmt.Sprintf("process %d to reach state %c", pid, want), func() bool { return state(pid) == want })
}

func TestCommandDiesWithRedlock(t *testing.T) {
	h := newHost(t)
	s, pid := h.hold("")
	s.signal(syscall.SIGKILL)
	h.awaitState(pid, 'Z')
}

func TestPausedRedlockKillsCommandOnResuming(t *testing.T) {
	h := newHost(t)
	s, pid := h.hold("-ttl 3s")
	s.signal(syscall.SIGSTOP)
	h.check(`redlock exec -durable -wait 1m k -- true`, 0, "")
	if state(pid) == 'Z' {
		t.Fatal("the command has exited while redlock was paused")
	}
	s.signal(syscall.SIGCONT)
	s.check(exitLost, "paused")
	h.awaitState(pid, 'Z')
}

func TestStopSignalWithoutTerminalPausesOnlyCommand(t *testing.T) {
	h := newHost(t)
	s := h.start(`exec redlock exec -durable k -- sh -c 'echo $$ >pid; exec sleep 90'`)
	pid := h.awaitNumber("pid")
	s.signal(syscall.SIGTSTP)
	h.awaitState(pid, 'T')
	s.signal(syscall.SIGTERM)
	s.check(143, "")
}

func TestLostLockKillsDescendantsInOtherGroups(t *testing.T) {
	h := newHost(t)
	h.write("worker", `echo $$ >$1; `+linger)
	h.write("job", `timeout 80 sh worker timed &
		setsid sh worker daemon >/dev/null 2>&1 &
		redlock exec -durable inner -- sh -c 'sh worker nested; true'`)
	s := h.start(`redlock exec -durable -ttl 4s k -- sh job`)
	timed, nested, daemon := h.awaitNumber("timed"), h.awaitNumber("nested"), h.awaitNumber("daemon")
	h.check(`redlock free -yes k`, 0, "freed on")
	s.check(exitLost, "terminated the command")
	h.awaitState(timed, 'Z')
	h.awaitState(nested, 'Z')
	if state(daemon) == 'Z' {
		t.Error("a process in another session was killed")
	}
}

func TestFailedCommandKeepsLockForDescendantsInOtherGroups(t *testing.T) {
	h := newHost(t)
	h.write("worker", `echo $$ >pid; while [ -d /proc/$1 ]; do sleep 0.02; done; redlock exec -durable k -- true 2>/dev/null; echo $? >status`)
	h.check(`redlock exec -durable -ttl 30s k -- sh -c 'timeout 80 sh worker $$ & until [ -e pid ]; do sleep 0.02; done; exit 3'`, 3, "")
	if got := h.read("status"); got != "75\n" {
		t.Errorf("another exec while the worker was running ended with %q, want 75", got)
	}
}

func TestSignalReachesOrphansInOtherGroups(t *testing.T) {
	h := newHost(t)
	h.write("worker", `trap 'echo cleaned >log; exit' TERM; echo $$ >pid; `+linger)
	s := h.start(`exec redlock exec -durable -ttl 20s k -- sh -c 'timeout 80 sh worker 2>/dev/null; true'`)
	h.awaitNumber("pid")
	s.signal(syscall.SIGTERM)
	if s.check(143, ""); h.read("log") == "" {
		t.Error("the worker did not get SIGTERM")
	}
}

func TestInheritedChildrenAreLeftAlone(t *testing.T) {
	h := newHost(t)
	h.write("sidecar", `echo $$ >pid; `+linger)
	h.check(`timeout 80 sh sidecar >/dev/null 2>&1 & until [ -e pid ]; do sleep 0.02; done
		exec redlock exec -durable -ttl 20s k -- false`, 1, "")
	if state(h.awaitNumber("pid")) == 'Z' {
		t.Error("a process that the command did not start was killed")
	}
}
