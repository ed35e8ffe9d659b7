// Package clitest provides helpers for testing commands built on package cli.
package clitest

import (
	"bytes"
	"flag"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
)

// Program runs a command-line program in the test's process.
type Program struct {
	Name string                                          // name of the executable, for messages
	Main func(args []string, c cli.Console) (status int) // entry point
}

// Run runs the program and returns its output and exit status.
func (p Program) Run(args ...string) (stdout, stderr string, status int) {
	var out, errs bytes.Buffer
	status = p.Main(args, cli.Console{Program: p.Name, Stdout: &out, Stderr: &errs})
	return out.String(), errs.String(), status
}

// Check runs the program, checks its exit status and that its output contains want,
// and returns the output with white space collapsed.
func (p Program) Check(t *testing.T, status int, want string, args ...string) string {
	t.Helper()
	stdout, stderr, got := p.Run(args...)
	text := strings.Join(strings.Fields(stdout+stderr), " ")
	if got != status || !strings.Contains(text, want) {
		t.Errorf("%q: status %d, want %d and %q: %s", args, got, status, want, text)
	}
	return text
}

var update = flag.Bool("update", false, "rewrite the golden files in testdata")

// Golden compares got with the named file in testdata. With -update, it rewrites the file first.
func Golden(t *testing.T, name string, got []byte) {
	t.Helper()
	file := filepath.Join("testdata", name)
	if *update {
		if err := os.WriteFile(file, got, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(got, want) {
		t.Errorf("%s differs; got:\n%s", file, got)
	}
}

// CheckCopies checks that key exists on exactly want of the servers.
func CheckCopies(t *testing.T, clients []*redis.Client, key string, want int64) {
	t.Helper()
	var got int64
	for _, c := range clients {
		got += c.Exists(t.Context(), key).Val()
	}
	if got != want {
		t.Errorf("%q exists on %d nodes, want %d", key, got, want)
	}
}
