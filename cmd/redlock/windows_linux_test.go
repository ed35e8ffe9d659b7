//go:build amd64

package main

import (
	"bufio"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/poll"
)

// TestExecOnWindows runs the Windows build under Wine. Its subtests share one installation.
func TestExecOnWindows(t *testing.T) {
	w := installWine(t)

	t.Run("LostLockEndsDescendants", func(t *testing.T) {
		r := w.start(newHost(t), "k --", "command", "child", "grandchild")
		r.check(`redlock free -yes k >/dev/null 2>&1`, 0, "")
		r.checkExit(exitLost)
		r.checkEnded("command", "child", "grandchild")
	})
	t.Run("LostLockEndsNestedRedlock", func(t *testing.T) {
		r := w.start(newHost(t), "k -- ./redlock.exe exec -wait 1m inner --", "command", "child")
		r.check(`redlock free -yes k >/dev/null 2>&1`, 0, "")
		r.checkExit(exitLost)
		r.checkEnded("command", "child")
	})
	t.Run("KilledRedlockEndsDescendants", func(t *testing.T) {
		r := w.start(newHost(t), "k --", "command", "child", "grandchild")
		r.redlock.signal(syscall.SIGKILL)
		for name := range r.processes {
			poll.UntilWithBackoff(t, name+" to end", func() bool { return !r.isRunning(name) })
		}
	})
	t.Run("FailureEndsChildBeforeRelease", func(t *testing.T) {
		r := w.start(newHost(t), "k --", "command", "child")
		r.exit("command", 3)
		client := r.client(0)
		poll.UntilWithBackoff(t, "the release", func() bool {
			n, err := client.Exists(t.Context(), "k").Result()
			return err == nil && n == 0
		})
		r.checkEnded("child")
		r.checkExit(3)
	})
	t.Run("FailureKeepsLockUntilChildExits", func(t *testing.T) {
		const flags = "-prefix p: -max-ttl 1h " // redlock must not wait for the TTL, which outlasts the test
		h := newHost(t)
		h.check(`redlock init -unused `+flags, 0, "locks can be acquired")
		r := w.start(h, flags+"-ttl 1h -v k --", "command", "child")
		r.exit("command", 3)
		poll.Until(t, "redlock to wait or release", func() bool {
			log := r.read("log")
			return strings.Contains(log, "remaining processes") || strings.Contains(log, "released")
		})
		r.check(`redlock exec `+flags+`k -- true`, exitHeld, "held")
		r.checkRunning("child")
		r.exit("child", 0)
		r.checkExit(3)
	})
	t.Run("SuccessSparesDescendants", func(t *testing.T) {
		r := w.start(newHost(t), "k -- ./redlock.exe exec -wait 1m inner --", "command", "child", "grandchild")
		r.exit("command", 0)
		r.checkExit(0)
		r.checkRunning("child", "grandchild")
	})
	t.Run("InterruptedCommandIsNoSuccess", func(t *testing.T) {
		h := newHost(t)
		h.env = append(h.env, w.env...)
		h.must(os.Symlink(w.dir+"/command.exe", h.dir+"/command.exe"))
		h.check(`wine ./command.exe -test.v -test.run=TestWindowsInterruptedCommand >log 2>&1; cat log`, 0, "--- PASS")
	})
	t.Run("ChildCannotBreakAway", func(t *testing.T) {
		r := w.start(newHost(t), "k --", "command", "breakaway")
		r.check(`redlock free -yes k >/dev/null 2>&1`, 0, "")
		r.checkExit(exitLost)
		r.checkEnded("command", "breakaway")
	})
}

// A windowsRun is a call of redlock.exe whose command is TestWindowsCommand.
type windowsRun struct {
	*host
	redlock   *script
	processes map[string]*bufio.ReadWriter // connections to the command and its descendants, by name
}

// start runs "redlock.exe exec" with args on h. It returns once the command and its
// descendants, which get the given names, are running. They end with the test.
func (w *wine) start(h *host, args string, names ...string) *windowsRun {
	h.env = append(h.env, w.env...)
	for _, program := range []string{"/redlock.exe", "/command.exe"} {
		h.must(os.Symlink(w.dir+program, h.dir+program))
	}
	h.Cleanup(func() { h.Logf("output: %s", h.read("log")) })
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	h.must(err)
	defer listener.Close()

	// Write to a file, because surviving processes would keep a pipe open.
	const text = `exec wine redlock.exe exec -wait 1m %s ./command.exe '-test.run=^TestWindowsCommand$' -observer=%s %s >log 2>&1`
	r := &windowsRun{host: h, processes: map[string]*bufio.ReadWriter{}}
	r.redlock = h.start(fmt.Sprintf(text, args, listener.Addr(), strings.Join(names, " ")))
	for range names {
		h.must(listener.SetDeadline(time.Now().Add(hang)))
		conn, err := listener.Accept()
		h.must(err)
		h.Cleanup(func() { conn.Close() })
		h.must(conn.SetDeadline(time.Now().Add(hang)))
		process := bufio.NewReadWriter(bufio.NewReader(conn), bufio.NewWriter(conn))
		name, err := process.ReadString('\n')
		h.must(err)
		r.processes[strings.TrimSpace(name)] = process
	}
	return r
}

// send sends a line to a process.
func (r *windowsRun) send(name string, line any) error {
	fmt.Fprintln(r.processes[name], line)
	return r.processes[name].Flush()
}

// exit makes a process exit with status.
func (r *windowsRun) exit(name string, status int) {
	r.Helper()
	r.must(r.send(name, status))
}

// isRunning reports whether a process answers. It waits for the answer or the end of the connection.
func (r *windowsRun) isRunning(name string) bool {
	r.Helper()
	err := r.send(name, "ping")
	if err == nil {
		_, err = r.processes[name].ReadString('\n')
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		r.Fatalf("%s has not ended after %v", name, hang)
	}
	return err == nil
}

func (r *windowsRun) checkRunning(names ...string) {
	r.Helper()
	for _, name := range names {
		if !r.isRunning(name) {
			r.Errorf("%s has ended", name)
		}
	}
}

func (r *windowsRun) checkEnded(names ...string) {
	r.Helper()
	for _, name := range names {
		if r.isRunning(name) {
			r.Errorf("%s is still running", name)
		}
	}
}

// checkExit waits for redlock, and checks its exit status.
func (r *windowsRun) checkExit(status int) {
	r.Helper()
	r.redlock.check(status, "")
}
