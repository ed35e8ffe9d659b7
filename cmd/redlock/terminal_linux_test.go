package main

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/quorumlock/quorumlock/internal/harness/poll"
	"github.com/quorumlock/quorumlock/internal/harness/proc"
)

const ctrlC, ctrlZ = "\x03", "\x1a"

// A session is a program that runs in a pseudo-terminal.
type session struct {
	*host
	keyboard *os.File
	screen   *proc.Log
	seen     int // length of the output that expect has consumed
}

// openTerminal starts a program as the leader of a new terminal session.
func (h *host) openTerminal(name string, args ...string) *session {
	master, err := os.OpenFile("/dev/ptmx", os.O_RDWR|syscall.O_NOCTTY, 0)
	h.must(err)
	var number uint32
	conn, err := master.SyscallConn() // unlike Fd, keeps Close able to interrupt a read
	h.must(err)
	h.must(conn.Control(func(fd uintptr) {
		if err = unix.IoctlSetPointerInt(int(fd), unix.TIOCSPTLCK, 0); err == nil {
			number, err = unix.IoctlGetUint32(int(fd), unix.TIOCGPTN)
		}
	}))
	h.must(err)
	tty, err := os.OpenFile(fmt.Sprint("/dev/pts/", number), os.O_RDWR|syscall.O_NOCTTY, 0)
	h.must(err)
	defer tty.Close()

	cmd := h.command(name, args...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr, cmd.SysProcAttr.Setctty = tty, tty, tty, true
	h.must(cmd.Start())
	s := &session{host: h, keyboard: master, screen: proc.NewLog("")}
	go io.Copy(s.screen, master)
	h.Cleanup(func() {
		master.Close()
		cmd.Wait()
		if h.Failed() {
			h.Logf("terminal:\n%s", s.screen)
		}
	})
	return s
}

// newShell starts an interactive bash. Its prompt shows the last exit status, as in
// "[0]$", and the variable X is "redlock exec".
func newShell(t *testing.T) *session {
	if testing.Short() {
		t.Skip("uses a terminal")
	}
	h := newHost(t)
	if _, err := exec.LookPath("bash"); err != nil {
		t.Skip("bash is not installed")
	}
	h.env = append(h.env, "TERM=dumb", "PS1=[$?]$ ", "HISTFILE=", "X=redlock exec")
	h.write("ask", `echo $$ >pid; while echo "ready $((n += 1))" >/dev/tty && read line </dev/tty; do echo "got $line"; [ "$line" != bye ] || exit 5; done`)
	h.write("quiet", `echo $$ >pid; exec sleep 90`)
	s := h.openTerminal("bash", "--norc", "--noprofile", "--noediting", "-ib")
	s.expect("[0]$")
	return s
}

// expect waits for new output that contains text.
func (s *session) expect(text string) {
	s.Helper()
	poll.Until(s, fmt.Sprintf("%q", text), func() bool {
		i := strings.Index(s.screen.String()[s.seen:], text)
		if i >= 0 {
			s.seen += i + len(text)
		}
		return i >= 0
	})
}

// press types keys, and then expects each reply in order.
func (s *session) press(keys string, replies ...string) {
	s.Helper()
	_, err := s.keyboard.WriteString(keys)
	s.must(err)
	for _, text := range replies {
		s.expect(text)
	}
}

func TestInteractiveCommandReadsTerminal(t *testing.T) {
	s := newShell(t)
	for _, line := range []string{
		`$X k -- sh ask`,
		`$X k -- sh ask </dev/null`,
		`set -o pipefail; true | $X k -- sh ask | cat`,
		`$X a -- $X b -- sh ask`,
		`$X a -- $X b -- sh ask </dev/null`,
		`v=$($X k -- sh ask)`,
		`$X k -- timeout --foreground 80 sh ask | cat`, // ignores SIGTTIN
	} {
		s.press(line+"\n", "ready 1")
		s.press("hello\n", "ready 2")
		s.press("bye\n", "[5]$")
	}
	s.press("$X k -- bash --norc --noediting -i\n", "[0]$")
	s.press("echo key $REDLOCK_KEY; exit 6\n", "key k", "[6]$")
}

func TestScriptGetsTerminalBack(t *testing.T) {
	s := newShell(t)
	s.write("invalid", "\x00")
	s.write("monitor", `set -m; sh -c 'kill -KILL $PPID; exec sleep 1'; true`) // dies while another group has the terminal
	for _, command := range []string{"true", "./invalid", "sh -c 'kill -KILL $$'", "bash monitor"} {
		s.write("script", "chmod +x invalid; $X k -- "+command+"; sh ask")
		s.press("sh script\n", "ready 1")
		s.press("bye\n", "got bye", "[5]$")
	}
}

func TestPagerSharesTerminalWithCommand(t *testing.T) {
	s := newShell(t)
	s.write("producer", `read line; echo "$line"; `+linger)
	s.press("$X k -- sh producer | { read first; echo piped $first; sh ask; }\n")
	s.press("one\n", "piped one", "ready 1")
	s.press("two\n", "got two", "ready 2")
	s.write("go", "")
	s.press("bye\n", "[5]$")
}

func TestCtrlCEndsCommandAndScript(t *testing.T) {
	for _, redirect := range []string{"", "</dev/null"} {
		t.Run(redirect, func(t *testing.T) {
			s := newShell(t)
			s.write("script", "$X k -- sh quiet "+redirect+"; exit 1")
			s.press("bash script\n")
			s.awaitNumber("pid")
			s.press(ctrlC, "[130]$")
			s.press("$X k -- true\n", "[0]$")
		})
	}
}

func TestCtrlCKeepsLockForRemainingProcesses(t *testing.T) {
	s := newShell(t)
	s.press(`$X -ttl 30s k -- sh -c 'trap "exit 1" INT; sh quiet & wait'` + "\n")
	pid := s.awaitNumber("pid")
	s.press(ctrlC, "waiting up to 30s for the command's remaining processes")
	s.press(ctrlZ, "^Z")
	s.check(`$X k -- true`, exitHeld, "held by")
	if state(pid) == 'T' {
		t.Error("Ctrl-Z stopped the remaining process, but not redlock")
	}
	s.press(ctrlC, "[1]$")
	s.awaitState(pid, 'Z')
}

func TestSkippedTickIsExplainedOnTerminal(t *testing.T) {
	s := newShell(t)
	s.press("$X -at-least 30s k -- true\n", "[0]$")
	s.press("$X -at-least 30s k -- true\n", `redlock: skipped: "k" started `, "to rerun the job", "[75]$")
}

func TestCtrlZSuspendsCommand(t *testing.T) {
	for _, line := range []string{`$X k -- sh quiet`, `$X k -- sh quiet </dev/null | cat`, `$X a -- $X b -- sh quiet`, `$X k -- sh -c 'timeout 80 sh quiet; true'`} {
		t.Run(line, func(t *testing.T) {
			s := newShell(t)
			s.press(strings.ReplaceAll(line, "$X", "$X -ttl 30s") + "\n")
			pid := s.awaitNumber("pid")
			for range 2 {
				s.press(ctrlZ, "Stopped", "]$")
				s.awaitState(pid, 'T')
				s.press("fg\n")
				s.awaitState(pid, 'S')
			}
			s.must(syscall.Kill(pid, syscall.SIGTERM))
			s.expect("]$")
		})
	}
}

// Continuing many processes takes long enough for the key to arrive meanwhile.
func TestCtrlZDuringResumeSuspendsCommand(t *testing.T) {
	s := newShell(t)
	s.write("crowd", `for i in $(seq 300); do sleep 90 & done; echo $! >last; echo $$ >first; wait`)
	s.press("$X -ttl 30s k -- sh -c 'timeout 80 sh crowd; true'\n")
	first, last := s.awaitNumber("first"), s.awaitNumber("last")
	defer syscall.Kill(first, syscall.SIGTERM)
	s.press(ctrlZ, "Stopped", "]$")
	for range 3 {
		s.awaitState(first, 'T')
		s.awaitState(last, 'T')
		s.press("fg\n")
		for start := time.Now(); state(first) == 'T' && state(last) == 'T' && time.Since(start) < hang; { // poll.Until would react too late
		}
		s.press(ctrlZ, "Stopped", "]$")
	}
	s.press("kill %1; fg\n", "]$")
}

func TestShellWithJobControlDoesNotNoticeSuspension(t *testing.T) {
	s := newShell(t)
	s.write("monitor", `set -m; for i in $(seq 100); do sleep 90 & others="$! $others"; done; sh quiet & wait $!; status=$?; kill $others; exit $status`)
	s.press("$X -ttl 30s k -- bash monitor\n")
	pid := s.awaitNumber("pid")
	for range 3 {
		s.press(ctrlZ, "Stopped", "]$")
		s.awaitState(pid, 'T')
		s.press("fg\n")
		s.awaitState(pid, 'S')
	}
	s.must(syscall.Kill(pid, syscall.SIGTERM))
	s.expect("[143]$")
}

func TestOrphanedJobGivesUpOnTerminal(t *testing.T) {
	s := newShell(t)
	s.write("script", `{ $X k -- sh -c '`+linger+`; sh ask'; echo $? >status; } &`)
	s.press("sh script\n", "[0]$")
	s.write("go", "")
	if got := s.awaitNumber("status"); got != 128+int(syscall.SIGHUP) {
		t.Errorf("got status %d, want that of SIGHUP", got)
	}
}

func TestSuspendedCommandIsKilledIfLockExpires(t *testing.T) {
	s := newShell(t)
	s.write("worker", `trap '' TSTP; trap 'echo resumed >log' CONT; echo $$ >pid; `+linger)
	s.press("$X -ttl 6s k -- sh -c 'sh worker & read line'\n")
	pid := s.awaitNumber("pid")
	s.press(ctrlZ, "Stopped", "]$")
	poll.Until(s, "the worker to stop", func() bool { return strings.ContainsRune("TDZ", rune(state(pid))) }) // D: its new child has stopped
	if state(pid) == 'Z' {
		t.Error("a worker that ignores SIGTSTP ran until it was killed")
	}
	s.press("$X -wait 1m k -- true\n", `redlock: waiting up to 1m0s: acquire "k": held by `, "[0]$")
	s.awaitState(pid, 'Z') // the guardian has killed it
	s.press("fg\n", "terminated the command", "[70]$")
	if s.read("log") != "" {
		t.Error("the worker was resumed without the lock")
	}
}

func TestBackgroundJobWaitsForTerminal(t *testing.T) {
	s := newShell(t)
	s.press("$X -ttl 30s k -- sh ask &\n", "Stopped")
	s.press("echo shell $((6 * 7))\n", "shell 42")
	s.press("fg\n")
	s.awaitState(s.awaitNumber("pid"), 'S')
	s.press("bye\n", "got bye", "[5]$")
}

// Nothing could resume redlock in these cases.
func TestCtrlZIsIgnoredWithoutJobControl(t *testing.T) {
	s := newShell(t)
	s.press("bash --norc --noediting -i\n", "[0]$") // its group is not orphaned
	s.press("v=$($X a -- sh ask)\n", "ready 1")
	ssh := s.openTerminal("sh", "-c", "exec $X b -- sh ask")
	ssh.expect("ready 1")
	for _, s := range []*session{s, ssh} {
		s.press("hello\n", "ready 2")
		s.press(ctrlZ, "^Z")
		s.press("again\n", "ready 3")
		s.press("bye\n")
	}
	s.expect("[5]$")
}

func TestTerminalModesAreRestoredAfterKill(t *testing.T) {
	s := newShell(t)
	s.press(`before=$(stty -g); $X k -- sh -c 'stty raw -echo; kill -KILL $$'; [ "$(stty -g)" = "$before" ]`+"\n", "[0]$")
}
