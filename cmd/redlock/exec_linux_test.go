package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/quorumlock/quorumlock/internal/harness/poll"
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
	poll.Until(h, fmt.Sprintf("process %d to reach state %c", pid, want), func() bool { return state(pid) == want })
}

func TestCommandDiesWithRedlock(t *testing.T) {
	h := newHost(t)
	s, pid := h.hold("")
	s.signal(syscall.SIGKILL)
	h.awaitState(pid, 'Z')
}

// startWorkers starts a script whose children write to the file "log": one in the script's
// group, and one in its own. It returns the IDs of both, and of a daemon.
func (h *host) startWorkers() (s *script, workers []int, daemon int) {
	h.write("worker", `echo $$ >$1; while [ -e redlock ]; do echo old >>$2; sleep 0.02; done`)
	h.write("job", `sleep 0.2; env -i sh worker plain log & timeout 80 sh worker timed log & setsid sh worker daemon /dev/null & wait`)
	s = h.start(`exec redlock exec -ttl 6s k -- sh -c 'sh job >/dev/null 2>&1'`)
	return s, []int{h.awaitNumber("plain"), h.awaitNumber("timed")}, h.awaitNumber("daemon")
}

// checkNextHolderIsAlone waits for the lock, and checks that the workers ended before that.
func (h *host) checkNextHolderIsAlone(workers []int) {
	h.Helper()
	h.check(`redlock exec -wait 1m k -- sh -c 'echo new >>log; sleep 0.2'`, 0, "")
	if !strings.HasSuffix(h.read("log"), "old\nnew\n") || state(workers[0]) != 'Z' || state(workers[1]) != 'Z' {
		h.Error("a worker ran beside the next holder")
	}
}

func TestGuardianKillsWorkersOfKilledRedlock(t *testing.T) {
	h := newHost(t)
	s, workers, daemon := h.startWorkers()
	h.must(syscall.Kill(-s.Process.Pid, syscall.SIGKILL)) // the whole group, as "kill -9 %1" does
	h.checkNextHolderIsAlone(workers)
	if state(daemon) == 'Z' {
		t.Error("a process in another session was killed")
	}
}

func TestGuardianKillsWorkersOfPausedRedlock(t *testing.T) {
	if testing.Short() {
		t.Skip("depends on timing")
	}
	h := newHost(t)
	s, workers, _ := h.startWorkers()
	s.signal(syscall.SIGSTOP)
	h.checkNextHolderIsAlone(workers)
	s.signal(syscall.SIGCONT)
	s.check(exitLost, "terminated the command")
}

// guardian returns the ID of the guardian that the script's redlock has started.
func (s *script) guardian() int {
	stats, _ := filepath.Glob("/proc/[0-9]*/status")
	for _, name := range stats {
		status, _ := os.ReadFile(name)
		args, _ := os.ReadFile(filepath.Dir(name) + "/cmdline")
		if strings.Contains(string(status), fmt.Sprintf("\nPPid:\t%d\n", s.Process.Pid)) && strings.HasPrefix(string(args), "lock-guardian") {
			pid, _ := strconv.Atoi(filepath.Base(filepath.Dir(name)))
			return pid
		}
	}
	s.h.Fatal("redlock has no guardian")
	return 0
}

func TestExecKillsCommandWithoutItsGuardian(t *testing.T) {
	if testing.Short() {
		t.Skip("depends on timing")
	}
	h := newHost(t)
	s := h.start(`exec redlock exec -ttl 4s k -- sh -c 'trap "" TERM; echo $$ >pid; sleep 20; echo survived >log'`)
	h.awaitNumber("pid")
	h.must(syscall.Kill(s.guardian(), syscall.SIGKILL))
	h.check(`redlock free -yes k`, 0, "freed on")
	s.check(exitLost, "terminated the command")
	if h.read("log") != "" {
		t.Error("the command outlasted the lock")
	}
}

func TestGuardianSparesCommandWhileLockIsRenewed(t *testing.T) {
	if testing.Short() {
		t.Skip("depends on timing")
	}
	h := newHost(t)
	s := h.start(`exec redlock exec -ttl 6s k -- sh -c 'sleep 80 >/dev/null 2>&1 & echo $! >pid; sleep 6; echo 1 >late; ` + linger + `'`)
	background := h.awaitNumber("pid")
	defer syscall.Kill(background, syscall.SIGKILL)
	guardian := s.guardian()
	h.must(syscall.Kill(guardian, syscall.SIGTERM))
	h.must(syscall.Kill(guardian, syscall.SIGSTOP))
	h.awaitNumber("late") // the first deadlines in its pipe have passed
	h.must(syscall.Kill(guardian, syscall.SIGCONT))
	h.awaitState(guardian, 'S')
	h.write("go", "")
	s.check(0, "")
	h.awaitState(guardian, 'Z')
	if state(background) == 'Z' {
		t.Error("a background process was killed after a success")
	}
}

func TestStopSignalWithoutTerminalPausesOnlyCommand(t *testing.T) {
	h := newHost(t)
	s := h.start(`exec redlock exec k -- sh -c 'echo $$ >pid; exec sleep 90'`)
	pid := h.awaitNumber("pid")
	s.signal(syscall.SIGTSTP)
	h.awaitState(pid, 'T')
	s.signal(syscall.SIGTERM)
	s.check(143, "")
}

func TestLostLockKillsDescendantsInOtherGroups(t *testing.T) {
	if testing.Short() {
		t.Skip("depends on timing")
	}
	h := newHost(t)
	h.write("worker", `echo $$ >$1; `+linger)
	h.write("job", `timeout 80 sh worker timed &
		setsid sh worker daemon >/dev/null 2>&1 &
		redlock exec inner -- sh -c 'sh worker nested; true'`)
	s := h.start(`redlock exec -ttl 4s k -- sh job`)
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
	h.write("worker", `echo $$ >pid; while [ -d /proc/$1 ]; do sleep 0.02; done; redlock exec k -- true 2>/dev/null; echo $? >status`)
	h.check(`redlock exec -ttl 30s k -- sh -c 'timeout 80 sh worker $$ & until [ -e pid ]; do sleep 0.02; done; exit 3'`, 3, "")
	if got := h.read("status"); got != "75\n" {
		t.Errorf("another exec while the worker was running ended with %q, want 75", got)
	}
}

func TestSignalReachesOrphansInOtherGroups(t *testing.T) {
	h := newHost(t)
	h.write("worker", `trap 'echo cleaned >log; exit' TERM; echo $$ >pid; `+linger)
	s := h.start(`exec redlock exec -ttl 20s k -- sh -c 'timeout 80 sh worker 2>/dev/null; true'`)
	h.awaitNumber("pid")
	s.signal(syscall.SIGTERM)
	s.check(143, "")
	if h.read("log") == "" {
		t.Error("the worker did not get SIGTERM")
	}
}

func TestInheritedChildrenAreLeftAlone(t *testing.T) {
	h := newHost(t)
	h.write("sidecar", `echo $$ >pid; `+linger)
	h.check(`timeout 80 sh sidecar >/dev/null 2>&1 & until [ -e pid ]; do sleep 0.02; done
		exec redlock exec -ttl 20s k -- false`, 1, "")
	if state(h.awaitNumber("pid")) == 'Z' {
		t.Error("a process that the command did not start was killed")
	}
}
