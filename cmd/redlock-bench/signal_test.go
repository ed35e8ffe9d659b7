package main

import (
	"bufio"
	"bytes"
	"io"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
)

// Closing the terminal or the output pipe, as "| head" does, must not leak
// servers or their directories.
func TestDrillCleansUpWhenOutputCloses(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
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
				t.Fatalf("no server directories in %s: %v", dir, err)
			}
			if err := leave(c, out); err != nil {
				t.Fatal(err)
			}
			io.Copy(io.Discard, text)
			c.Wait()
			if got := c.ProcessState.ExitCode(); got != cli.ExitInterrupted {
				t.Errorf("got %v, want exit status 130", c.ProcessState)
			}
			if left, err := os.ReadDir(dir); err != nil || len(left) != 0 {
				t.Errorf("left behind: %v, %v", left, err)
			}
		})
	}
}

// Writing to a dead node's connection raises SIGPIPE, just as a closed output
// pipe does.
func TestSIGPIPEDoesNotInterruptRun(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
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
	if got := c.ProcessState.ExitCode(); got != cli.ExitOK || !strings.HasSuffix(string(rest), "verdict: clean\n") {
		t.Errorf("exit status %d\n%s", got, rest)
	}
}

func TestInterruptEndsARunCleanly(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	c := program(t, "-nodes", "embedded:3", "-c", "8", "-d", "1h")
	out := bufio.NewReader(begin(t, c))
	timelineRow := regexp.MustCompile(`^ +\d+\.\d`) // the first is at 1.0 s, or later on a busy machine
	for line := ""; !timelineRow.MatchString(line); {
		var err error
		if line, err = out.ReadString('\n'); err != nil {
			t.Fatal(err)
		}
	}
	if err := c.Process.Signal(os.Interrupt); err != nil {
		t.Fatal(err)
	}
	text, err := io.ReadAll(out)
	if err != nil {
		t.Fatal(err)
	}
	c.Wait()
	if got := c.ProcessState.ExitCode(); got != cli.ExitInterrupted || !strings.HasSuffix(string(text), "verdict: clean, interrupted\n") {
		t.Errorf("exit status %d\n%s", got, text)
	}
}

// Ctrl-C stops the drill, which still heals the nodes and prints a verdict.
func TestInterruptEndsADrill(t *testing.T) {
	redisproc.Require(t)
	c := program(t, "drill", "-nodes", "spawn:3", "-durable", "-ttl", "4s", "-node-timeout", "1s", "-d", "1h", "-fault", "stop:n2@0s")
	var errs bytes.Buffer
	c.Stderr = &errs
	out := begin(t, c)
	var text bytes.Buffer
	line := make([]byte, 1<<16)
	for !strings.Contains(text.String(), "PING is not answered") {
		n, err := out.Read(line)
		text.Write(line[:n])
		if err != nil {
			t.Fatalf("%v\n%s%s", err, &text, &errs)
		}
	}
	if err := c.Process.Signal(os.Interrupt); err != nil {
		t.Fatal(err)
	}
	if _, err := text.ReadFrom(out); err != nil {
		t.Fatal(err)
	}
	c.Wait()
	if got := c.ProcessState.ExitCode(); got != cli.ExitInterrupted || !strings.Contains(text.String(), "heal n2: PING is answered") ||
		!strings.HasSuffix(text.String(), "verdict: clean, interrupted\n") {
		t.Errorf("exit status %d\n%s%s", got, &text, &errs)
	}
}
