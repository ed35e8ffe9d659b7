package released

import (
	"bytes"
	"context"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/poll"
	"github.com/quorumlock/quorumlock/internal/harness/proc"
)

// An executable runs one of the programs, with its nodes in REDLOCK_NODES and its prefix
// in REDLOCK_PREFIX.
type executable struct {
	program string
	nodes   []string
	prefix  string
}

// newExecutable returns an executable without nodes.
func newExecutable(program string) executable {
	proc.RestoreSignals()
	return executable{program: program}
}

func (r executable) on(nodes ...string) executable { return executable{r.program, nodes, r.prefix} }

func (r executable) withPrefix(prefix string) executable {
	return executable{r.program, r.nodes, prefix}
}

// command returns a command whose arguments are the words of line, and then args.
func (r executable) command(ctx context.Context, line string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, r.program, append(strings.Fields(line), args...)...)
	cmd.Env = append(cmd.Environ(), "REDLOCK_NODES="+strings.Join(r.nodes, ","), "REDLOCK_PREFIX="+r.prefix)
	cmd.WaitDelay = 10 * time.Second
	return cmd
}

// check runs the command, checks its exit status, and returns its standard output.
// It retries after the status of exec for an outage, because exec limits the wait for
// replies to a second.
func (r executable) check(t *testing.T, want int, line string, args ...string) string {
	t.Helper()
	var stdout, stderr bytes.Buffer
	var got int
	poll.BecomesTrue(func() bool {
		stdout.Reset()
		cmd := r.command(guarded(t), line, args...)
		cmd.Stdout, cmd.Stderr = &stdout, &stderr
		got = exitStatus(t, cmd, cmd.Run())
		return got == want || got != 69
	})
	if got != want {
		t.Errorf("%s %s %q: status %d, want %d\n%s%s", filepath.Base(r.program), line, args, got, want, &stdout, &stderr)
	}
	return stdout.String()
}

// exitStatus returns the status that a shell reports for cmd, which ended with err.
func exitStatus(t *testing.T, cmd *exec.Cmd, err error) int {
	t.Helper()
	if cmd.ProcessState == nil {
		t.Fatal(err)
	}
	if status := cmd.ProcessState.Sys().(syscall.WaitStatus); status.Signaled() {
		return 128 + int(status.Signal())
	}
	return cmd.ProcessState.ExitCode()
}

// A process is a running command.
type process struct {
	cmd *exec.Cmd
	log string // file that receives the output
}

// start starts the command, with a standard input that stays open.
func (r executable) start(t *testing.T, line string, args ...string) process {
	t.Helper()
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	cmd := r.command(guarded(t), line, args...)
	cmd.Stdout, cmd.Stderr = log, log
	if _, err := cmd.StdinPipe(); err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { cmd.Wait() })
	return process{cmd, log.Name()}
}

func (p process) awaitOutput(t *testing.T, text string) {
	t.Helper()
	if !poll.BecomesTrue(func() bool { return strings.Contains(readFile(t, p.log), text) }) {
		t.Fatalf("%q did not print %q:\n%s", p.cmd.Args[1:], text, readFile(t, p.log))
	}
}

// checkExit sends sig, unless it is nil, and checks the exit status.
func (p process) checkExit(t *testing.T, sig os.Signal, want int) {
	t.Helper()
	if sig != nil {
		if err := p.cmd.Process.Signal(sig); err != nil {
			t.Error(err)
		}
	}
	if got := exitStatus(t, p.cmd, p.cmd.Wait()); got != want {
		t.Errorf("%q, signal %v: status %d, want %d\n%s", p.cmd.Args[1:], sig, got, want, readFile(t, p.log))
	}
}

// checkInterrupt calls start with the address of a server that never replies. Once the
// process has connected, it checks the exit status after an interrupt.
func checkInterrupt(t *testing.T, start func(addr string) process) {
	t.Helper()
	mute, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer mute.Close()
	mute.SetDeadline(time.Now().Add(time.Minute))
	p := start(mute.Addr().String())
	conn, err := mute.Accept()
	if err != nil {
		t.Fatalf("%q did not connect: %v\n%s", p.cmd.Args[1:], err, readFile(t, p.log))
	}
	defer conn.Close()
	p.checkExit(t, os.Interrupt, 130)
}

// absentNode returns the URL of a socket that does not exist.
func absentNode(t *testing.T) string { return "unix://" + filepath.Join(t.TempDir(), "s") }
