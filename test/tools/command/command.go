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

// program lies beside the test binary, in a directory that go test removes.
var program = os.Args[0] + "-redlock"

var build = sync.OnceValues(func() ([]byte, error) {
	return exec.Command("go", "build", "-buildvcs=false", "-ldflags=-s -w", "-o", program, "github.com/quorumlock/quorumlock/cmd/redlock").CombinedOutput()
})

// Check runs redlock, checks its exit status and that its output contains want, and returns
// the output with white space collapsed.
func Check(t *testing.T, status int, want string, args ...string) string {
	t.Helper()
	if out, err := build(); err != nil {
		t.Fatalf("build redlock: %v\n%s", err, out)
	}
	cmd := exec.CommandContext(t.Context(), program, args...)
	out, err := cmd.CombinedOutput()
	text := strings.Join(strings.Fields(string(out)), " ")
	if cmd.ProcessState.ExitCode() != status || !strings.Contains(text, want) {
		t.Errorf("%q: %v, want status %d and %q: %s", args, err, status, want, text)
	}
	return text
}
