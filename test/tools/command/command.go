// Package command runs the built redlock command, for tests that are outside cmd.
package command

import (
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
)

// The exit statuses of redlock.
const (
	ExitOK       = 0
	ExitFailure  = 1
	ExitWarnings = 1
	ExitUsage    = 2
	ExitProblems = 3
)

// build returns the path of the executable. Because test/go.mod lists it as a tool, the go
// command keeps it in the build cache, where all packages' tests share it.
var build = sync.OnceValues(func() (string, error) {
	cmd := exec.Command("go", "tool", "-n", "redlock")
	cmd.Stderr = os.Stderr
	path, err := cmd.Output()
	return strings.TrimSpace(string(path)), err
})

// Check runs redlock, checks its exit status and that its output contains want, and returns
// the output with white space collapsed.
func Check(t *testing.T, status int, want string, args ...string) string {
	t.Helper()
	path, err := build()
	if err != nil {
		t.Fatalf("build redlock: %v", err)
	}
	cmd := exec.CommandContext(t.Context(), path, args...)
	out, err := cmd.CombinedOutput()
	text := strings.Join(strings.Fields(string(out)), " ")
	if cmd.ProcessState.ExitCode() != status || !strings.Contains(text, want) {
		t.Errorf("%q: %v, want status %d and %q: %s", args, err, status, want, text)
	}
	return text
}
