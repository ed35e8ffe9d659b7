package proc

import (
	"os"
	"os/exec"
)

// TB is the subset of testing.TB that the harness needs to end a test. It avoids linking package
// testing into programs that import the harness.
type TB interface {
	Helper()
	Skipf(format string, args ...any)
	Fatalf(format string, args ...any)
}

// Require skips the test if err, the result of a search for the named prerequisite, is not nil.
// If the environment variable CI is "true", it fails the test instead.
func Require(tb TB, name string, err error) {
	tb.Helper()
	if err == nil {
		return
	}
	end := tb.Skipf
	if os.Getenv("CI") == "true" {
		end = tb.Fatalf
	}
	end("no %s: %v", name, err)
}

// RequireProgram returns the path of a program. If there is none, it ends the test as [Require] does.
func RequireProgram(tb TB, name string) string {
	tb.Helper()
	path, err := exec.LookPath(name)
	Require(tb, name, err)
	return path
}
