//go:build unix

package proc

import (
	"context"
	"errors"
	"io/fs"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// startShell runs script until the test ends. Its readiness message is "ready".
func startShell(t *testing.T, script string, killSignal syscall.Signal) (*Process, *Log) {
	t.Helper()
	cmd, log := exec.Command("sh", "-c", script), NewLog("ready")
	cmd.Stdout = log
	p, err := Start(cmd, killSignal)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { p.Kill() })
	return p, log
}

func TestStartReportsMissingProgram(t *testing.T) {
	p, err := Start(exec.Command(filepath.Join(t.TempDir(), "missing")), syscall.SIGKILL)
	if p != nil || !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("Start = %v, %v; want ErrNotExist", p, err)
	}
}

func TestKillSendsConfiguredSignal(t *testing.T) {
	p, log := startShell(t, "echo ready; exec sleep 600", syscall.SIGTERM)
	if err := p.WaitReady(t.Context(), log); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if err := p.Kill(); err != nil || p.Running() {
			t.Fatalf("Kill = %v, Running = %t", err, p.Running())
		}
		exit, ok := errors.AsType[*exec.ExitError](p.Wait())
		if !ok || exit.Sys().(syscall.WaitStatus).Signal() != syscall.SIGTERM {
			t.Errorf("Wait = %v, want SIGTERM", p.Wait())
		}
	}
}

func TestWaitReadyReportsEarlyExit(t *testing.T) {
	p, log := startShell(t, "echo bad option; exit 3", syscall.SIGKILL)
	if err := p.WaitReady(t.Context(), log); err == nil || !strings.Contains(err.Error(), "exit status 3\nbad option") {
		t.Errorf("WaitReady = %v, want the exit status and the output", err)
	}
}

func TestWaitReadyHonorsContext(t *testing.T) {
	p, log := startShell(t, "exec sleep 600", syscall.SIGKILL)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := p.WaitReady(ctx, log); !errors.Is(err, context.Canceled) || !p.Running() {
		t.Errorf("WaitReady = %v, Running = %t; want Canceled, true", err, p.Running())
	}
}
