package compare

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/proc"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
)

func TestCommandRateRejectsUnexpectedOutput(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("requires a shell")
	}
	for _, out := range []string{"", "error\n", "test,rps\n", "SET,0\n", "SET,nan\n", "SET,inf\n"} {
		program := filepath.Join(t.TempDir(), benchmark)
		if err := os.WriteFile(program, []byte("#!/bin/sh\nprintf '"+out+"'\n"), 0o700); err != nil {
			t.Fatal(err)
		}
		// The script ignores its arguments and connects to nothing.
		_, err := scenario{Workers: 1}.commandRate(t.Context(), program, "redis://127.0.0.1:1", []string{"PING"})
		if err == nil || !strings.Contains(err.Error(), "unexpected output") {
			t.Errorf("output %q: error %v, want unexpected output", out, err)
		}
	}
}

func TestCommandRateTimesOutOnHungServer(t *testing.T) {
	program, err := exec.LookPath(benchmark)
	if err != nil && testing.Short() { // the quick tests obtain only a server
		t.Skipf("no %s: %v", benchmark, err)
	}
	proc.Require(t, benchmark, err)
	s := redisproc.StartForTest(t, redisproc.Options{})
	if err := s.Stop(); err != nil {
		t.Fatal(err)
	}
	setDuration(t, &benchmarkGrace, 100*time.Millisecond)
	_, err = scenario{Workers: 1}.commandRate(t.Context(), program, "redis://"+s.Addr(), []string{"PING"})
	if !errors.Is(err, errHung) {
		t.Errorf("got %v, want %v", err, errHung)
	}
}
