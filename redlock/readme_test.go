package redlock

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// TestREADMEProgram runs the README's first program on new servers, first as it
// is printed and then with a statement inserted that causes each other outcome.
func TestREADMEProgram(t *testing.T) {
	readme, err := os.ReadFile("../README.md")
	if err != nil {
		t.Fatal(err)
	}
	program := string(regexp.MustCompile("(?s)```go\n(package main.*?)```").FindSubmatch(readme)[1])
	replace := func(old, new string) {
		if strings.Count(program, old) != 1 {
			t.Fatalf("the program does not contain %q exactly once", old)
		}
		program = strings.Replace(program, old, new, 1)
	}
	servers, _ := startServers(t, 3)
	for i, s := range servers {
		replace(fmt.Sprint("127.0.0.1:700", i+1), s.Addr())
	}
	onAll := func(command ...any) func() {
		return func() {
			for _, s := range servers {
				s.do(t, command...)
			}
		}
	}
	const shortWait = "ctx, cancel = context.WithTimeout(ctx, 2*time.Second)"
	tests := []struct {
		setUp          func()
		before, inside string // statements before Do and inside its function
		want           string
	}{
		{want: " done\n"},
		{inside: `return errors.New("sold out")`, want: "the work failed"},
		{inside: `cancel()`, want: "the work failed"},
		{inside: `_, err := locker.TryAcquire(ctx, "stock:42"); return err`, want: "the work failed"},
		{inside: `go locker.Close(context.Background()); <-ctx.Done()`, want: "the lock ended"},
		{before: `locker.Close(ctx)`, want: "not started: canceled"},
		{before: `cancel()`, want: "not started: canceled"},
		{setUp: onAll("acl", "setuser", "default", "-pexpire"), inside: `<-ctx.Done()`, want: "check what was done: context canceled; release"},
		{setUp: onAll("set", "stock:42", "other"), before: shortWait, want: "not started: another process"},
		{setUp: func() { servers[0].Kill(); servers[1].Kill() }, before: shortWait, want: "not started: too few servers"},
	}
	var before, inside string
	for i, test := range tests {
		before += fmt.Sprintf("if os.Args[1] == `%d` { %s }\n", i, test.before)
		inside += fmt.Sprintf("if os.Args[1] == `%d` { %s }\n", i, test.inside)
	}
	replace(`"log"`, `"log"; "os"`)
	replace("err = locker.Do(", before+"err = locker.Do(")
	replace("return ctx.Err()", inside+"return ctx.Err()")
	binary := filepath.Join(t.TempDir(), "first")
	if err := os.WriteFile(binary+".go", []byte(program), 0o600); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command("go", "build", "-o", binary, binary+".go").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	for i, test := range tests {
		if test.setUp != nil {
			test.setUp()
		}
		out, err := exec.CommandContext(t.Context(), binary, fmt.Sprint(i)).CombinedOutput()
		ran := strings.Contains(string(out), "only I work")
		if err != nil || !strings.Contains(string(out), test.want) || ran == strings.HasPrefix(test.want, "not started") {
			t.Errorf("case %d: want %q, got error %v and output\n%s", i, test.want, err, out)
		}
	}
}
