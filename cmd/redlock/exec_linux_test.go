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
