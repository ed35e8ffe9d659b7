package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
)

func TestREADMEFirstCommandNeedsOnlyGo(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	const root = "../.."
	page, err := os.ReadFile(filepath.Join(root, "README.md"))
	if err != nil {
		t.Fatal(err)
	}
	_, block, _ := strings.Cut(string(page), "```\n")
	line := regexp.MustCompile(`^go run .*`).FindString(block)
	if line == "" {
		t.Fatal("the README's first command is not go run")
	}
	goroot, err := exec.CommandContext(t.Context(), "go", "env", "GOROOT").Output()
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", filepath.Join(strings.TrimSpace(string(goroot)), "bin"))
	t.Setenv("REDIS_SERVER", "")
	t.Setenv("CGO_ENABLED", "")
	cmd := exec.CommandContext(t.Context(), "go", strings.Fields(line)[1:]...)
	cmd.Dir = root
	out, err := cmd.CombinedOutput()
	if err != nil || !strings.HasSuffix(string(out), "and excluded each other\nverdict: clean\n") {
		t.Errorf("%s: %v\n%s", line, err, out)
	}
}

func TestSpawnWithoutServerNamesBothWaysForward(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	t.Setenv("REDIS_SERVER", "")
	for _, command := range []string{"run", "compare", "drill"} {
		for _, want := range []string{"install Redis or Valkey", "-nodes embedded:5"} {
			bench.Check(t, cli.ExitFailure, want, command, "-nodes", "spawn:5")
		}
	}
	bench.Check(t, cli.ExitOK, "verdict: clean", "-nodes", "embedded:5", "-n", "4", "-c", "1")
}

func TestServerVariableIsQuotedUpToLineEnd(t *testing.T) {
	t.Setenv("REDIS_SERVER", "redis-server\rPASSWORD=hunter2\r")
	bench.Check(t, 1, `REDIS_SERVER: "redis-server\r..." has`, "-nodes", "spawn:1")
}
