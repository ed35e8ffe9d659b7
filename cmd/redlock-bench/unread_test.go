package main

import (
	"bufio"
	"io"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/quorumlock/quorumlock/internal/redisproc"
)

// Neither a terminal that is closed nor a reader that has seen enough, as in
// "| head", leaves servers or their directories behind.
func TestDrillThatNobodyReadsLeavesNothing(t *testing.T) {
	redisproc.Require(t)
	for name, leave := range map[string]func(*exec.Cmd, io.Closer) error{
		"hang-up":     func(c *exec.Cmd, _ io.Closer) error { return c.Process.Signal(syscall.SIGHUP) },
		"closed pipe": func(_ *exec.Cmd, out io.Closer) error { return out.Close() },
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			c := program(t, "drill", "-nodes", "spawn:3", "-durable", "-d", "1h", "-fault", "stop:n2@0s")
			c.Env = append(c.Env, "TMPDIR="+dir)
			out := begin(t, c)
			text := bufio.NewReader(out)
			for line := ""; !strings.Contains(line, "PING is not answered"); {
				var err error
				if line, err = text.ReadString('\n'); err != nil {
					t.Fatal(err)
				}
			}
			if left, err := os.ReadDir(dir); err != nil || len(left) == 0 {
				t.Fatalf("servers keep nothing in %s: %v", dir, err)
			}
			if err := leave(c, out); err != nil {
				t.Fatal(err)
			}
			io.Copy(io.Discard, text)
			c.Wait()
			if got := c.ProcessState.ExitCode(); got != ExitInterrupted {
				t.Errorf("it ended with %v", c.ProcessState)
			}
			if left, err := os.ReadDir(dir); err != nil || len(left) != 0 {
				t.Errorf("left behind: %v, %v", left, err)
			}
		})
	}
}

// A connection that is written to after its node has died makes the system send
// the same signal as a pipe that nobody reads.
func TestBrokenConnectionInterruptsNothing(t *testing.T) {
	c := program(t, "-nodes", "embedded:1", "-d", "1s")
	text := bufio.NewReader(begin(t, c))
	if _, err := text.ReadString('\n'); err != nil {
		t.Fatal(err)
	}
	if err := c.Process.Signal(syscall.SIGPIPE); err != nil {
		t.Fatal(err)
	}
	rest, err := io.ReadAll(text)
	if err != nil {
		t.Fatal(err)
	}
	c.Wait()
	if got := c.ProcessState.ExitCode(); got != ExitOK || !strings.HasSuffix(string(rest), "verdict: clean\n") {
		t.Errorf("exit status %d\n%s", got, rest)
	}
}
