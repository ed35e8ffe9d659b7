package main

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func newRunner() (*runner, *strings.Builder) {
	out := new(strings.Builder)
	return &runner{report: newReport(out)}, out
}

func writeFile(t *testing.T, name, text string) {
	t.Helper()
	if err := errors.Join(os.MkdirAll(filepath.Dir(name), 0o755), os.WriteFile(name, []byte(text), 0o755)); err != nil {
		t.Fatal(err)
	}
}

func wantOutput(t *testing.T, out *strings.Builder, want string) {
	t.Helper()
	if !strings.Contains(out.String(), want) {
		t.Errorf("output lacks %q:\n%s", want, out)
	}
}

const sampleTests = `package sample
import ("os"; "testing")
func TestPass(t *testing.T)  { t.Log("noise") }
func TestSkip(t *testing.T)  { t.Log("noise"); t.Skip("no database\nmore detail") }
func TestFail(t *testing.T)  { t.Run("sub", func(t *testing.T) { t.Error("wrong total") }) }
func TestPanic(t *testing.T) { go panic("boom"); select {} }
func TestCrash(t *testing.T) { println("SIGSEGV: segmentation violation"); os.Exit(2) }
`

func TestSuiteResults(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Chdir(t.TempDir())
	t.Setenv("GOWORK", "off")
	writeFile(t, "go.mod", "module github.com/quorumlock/quorumlock\n")
	writeFile(t, "sample/sample_test.go", sampleTests)
	writeFile(t, "broken/broken_test.go", "package broken\nvar _ = missing\n")
	for _, tt := range []struct {
		name, args string
		pass       bool
		want       string
	}{
		{"skip", "./sample -run Pass|Skip", true, "1 in ./sample: no database\n"},
		{"failure", "./sample -run Pass|Fail", false, "wrong total"},
		{"panic", "./sample -run Pass|Panic", false, "panic: boom"},
		{"compile error", "./broken", false, "undefined: missing"},
		{"bad flag", "./sample -count=x", false, "go test: exit status 2"},
		{"no match", "./sample -run None", false, "no tests ran"},
		{"crash", "./sample -run Pass|Crash", false, "SIGSEGV"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			r, out := newRunner()
			args := strings.Fields(tt.args)
			r.test(t.Context(), suite{name: "s", packages: args[:1], flags: args[1:]})
			if got := r.summarize(false); got != tt.pass || strings.Contains(out.String(), "noise") {
				t.Errorf("passed = %v, want %v and no logs of passing tests:\n%s", got, tt.pass, out)
			}
			wantOutput(t, out, tt.want)
		})
	}
}

func TestSummaryListsOnlyTestsThatNeverRan(t *testing.T) {
	r, out := newRunner()
	r.add("race", &packageResult{dir: "./a", skipped: map[string]string{"TestA": "not under race", "TestB": "no IPv6"}})
	r.add("valkey", &packageResult{dir: "./a", passed: []string{"TestA"}, skipped: map[string]string{"TestB": "no IPv6"}})
	r.add("race", &packageResult{dir: "./test/cluster", passed: []string{"TestProcesses/a", "TestProcesses", "TestCompose"}})
	r.summarize(false)
	wantOutput(t, out, "Skipped:\n  1 in ./a: no IPv6\n\n")
	wantOutput(t, out, "1 on processes, 0 through testcontainers, 0 on the Compose file")
}
