package compare

import (
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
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
