package redlock

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
)

// buildProgram compiles a main package of one file, and returns the executable's path.
func buildProgram(t *testing.T, source string) string {
	t.Helper()
	binary := filepath.Join(t.TempDir(), "program")
	if err := os.WriteFile(binary+".go", []byte(source), 0o600); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command("go", "build", "-o", binary, binary+".go").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return binary
}

// goSnippet returns the first Go code block that starts with prefix in the
// Markdown file at path.
func goSnippet(t *testing.T, path, prefix string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	match := regexp.MustCompile("(?s)```go\n(" + regexp.QuoteMeta(prefix) + ".*?)```").FindSubmatch(text)
	if match == nil {
		t.Fatalf("%s has no Go code block that starts with %q", path, prefix)
	}
	return string(match[1])
}

// TestREADMEProgram combines the README's program with the recipes checkNodes and
// outcome, and runs it on a newly started server. The first
// case succeeds. The others insert a statement or change the server to cause
// each kind of failure.
func TestREADMEProgram(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	program := goSnippet(t, "../README.md", "package main")
	replace := func(old, new string) {
		if strings.Count(program, old) != 1 {
			t.Fatalf("the program does not contain %q exactly once", old)
		}
		program = strings.Replace(program, old, new, 1)
	}
	server := startServer(t, redisproc.Options{})
	replace("127.0.0.1:6379", server.Addr())
	replace(`"lock:"`, `"lock:", BestEffort: true`)
	// Allow for a busy machine, but not for a quarantine.
	replace("WithMaxWait(time.Minute", "WithMaxWait(5*time.Second")
	onServer := func(command ...any) func() { return func() { server.do(t, command...) } }
	tests := []struct {
		setUp          func()
		before, inside string   // statements before Do and inside its function
		want           string   // prefix of the result of outcome
		wantLogs       []string // other text that the output must contain
	}{
		{want: "done\n"},
		{inside: `if _, ok := ctx.Deadline(); ok { log.Fatal("the limit applies to the work") }`, want: "done\n"},
		{inside: `return errors.New("sold out")`, want: "work failed"},
		{inside: `cancel(nil)`, want: "work failed"},
		{inside: `_, err := locker.TryAcquire(ctx, "report"); return err`, want: "work failed"},
		{inside: `go locker.Close(context.Background()); <-ctx.Done()`, want: "lock ended early"},
		{before: `locker.Close(ctx)`, want: "not started: canceled"},
		{before: `cancel(nil)`, want: "not started: canceled"},
		{
			setUp: onServer("acl", "setuser", "default", "-pexpire"), inside: `<-ctx.Done()`, want: "lock ended early",
			wantLogs: []string{"redlock: release", "; function returned: context canceled"},
		},
		{setUp: onServer("set", "lock:report", "other"), want: "not started: lock is held", wantLogs: []string{"gave up after 5s"}},
		{
			setUp: func() { server.Kill() }, want: "not started: too few nodes",
			wantLogs: []string{
				"problem: " + server.Addr() + " does not answer", // from checkNodes
				"gave up after 5s",
			},
		},
	}
	var before, inside string
	for i, test := range tests {
		before += fmt.Sprintf("if os.Args[1] == `%d` { %s }\n", i, test.before)
		inside += fmt.Sprintf("if os.Args[1] == `%d` { %s }\n", i, test.inside)
	}
	const check = "ctx, cancel := context.WithCancelCause(ctx); defer cancel(nil)\n" +
		"if err := checkNodes(ctx, locker); err != nil { log.Fatal(err) }\n"
	replace(`"log"`, `"log"; "os"`)
	replace("err = locker.With", check+before+"err = locker.With")
	replace("return nil", inside+"return ctx.Err()")
	replace("if err := errors.Join", "log.Print(`outcome: `, outcome(err))\nif err := errors.Join")
	recipes, err := os.ReadFile("recipes_example_test.go")
	if err != nil {
		t.Fatal(err)
	}
	program += strings.Join(regexp.MustCompile(`(?ms)^func (checkNodes|outcome)\(.*?^}\n`).FindAllString(string(recipes), -1), "")
	binary := buildProgram(t, program)
	for i, test := range tests {
		if test.setUp != nil {
			test.setUp()
		}
		out, err := exec.CommandContext(t.Context(), binary, fmt.Sprint(i)).CombinedOutput()
		for _, want := range test.wantLogs {
			if !strings.Contains(string(out), want) {
				t.Errorf("case %d: got output without %q:\n%s", i, want, out)
			}
		}
		ran := strings.Contains(string(out), "building the report")
		wrongStatus := (err == nil) != (test.want == "done\n")
		if wrongStatus || !strings.Contains(string(out), "outcome: "+test.want) || ran == strings.HasPrefix(test.want, "not started") {
			t.Errorf("case %d: want %q, got error %v and output\n%s", i, test.want, err, out)
		}
	}
}

// TestREADMEProgramOnThreeMasters gives the README's program three addresses. It
// must lock on new servers and with one of them stopped, but not with two.
func TestREADMEProgramOnThreeMasters(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	redisproc.RequireStrict(t)
	t.Parallel()
	servers, _ := startServers(t, 3)
	program := strings.NewReplacer(
		`"127.0.0.1:6379"`, fmt.Sprintf("%q, %q, %q", servers[0].Addr(), servers[1].Addr(), servers[2].Addr()),
		`"lock:"`, `"lock:", MaxTTL: 5 * time.Second`, // shortens the quarantine
		"time.Minute", "15 * time.Second", // and the wait without a quorum
	).Replace(goSnippet(t, "../README.md", "package main"))
	binary := buildProgram(t, program)
	for stopped, want := range []string{"building the report", "building the report", "no quorum"} {
		out, err := exec.CommandContext(t.Context(), binary).CombinedOutput()
		wrongStatus := (err != nil) != (want == "no quorum")
		if wrongStatus || !strings.Contains(string(out), want) {
			t.Fatalf("with %d servers stopped: want %q, got error %v and output\n%s", stopped, want, err, out)
		}
		servers[stopped].Kill()
	}
}
