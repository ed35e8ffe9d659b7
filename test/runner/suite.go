package main

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/quorumlock/quorumlock/test/tools/selection"
)

// A suite is one run of go test.
type suite struct {
	name                 string
	packages, flags, env []string
}

// buildFlags omit debug information, and inlining in other projects' modules. That halves the
// time to compile, because every importer of go-redis would compile its inlined methods again.
// The standard library keeps the defaults, so that it is compiled only once.
var buildFlags = []string{"-gcflags=all=-l -dwarf=false", "-gcflags=std=", "-gcflags=work=-dwarf=false"}

// test runs s once and adds its results to the report.
func (r *runner) test(ctx context.Context, s suite) {
	if ctx.Err() != nil || len(s.packages) == 0 {
		return
	}
	// Skip vet, which "make lint" runs. Disable the test cache, because results
	// depend on the servers.
	common := []string{"test", "-json", "-vet=off", "-count=1", "-timeout=30m"}
	cmd := command(ctx, "go", slices.Concat(common, buildFlags, s.packages, s.flags, r.flags)...)
	cmd.Env, cmd.Stderr = append(os.Environ(), s.env...), os.Stderr
	events, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	explained := false // whether a package failed, which explains exit status 1
	if err == nil {
		r.readEvents(events, func(p *packageResult) {
			explained = explained || p.failed
			if ctx.Err() == nil {
				r.add(s.name, p)
			}
		})
		err = cmd.Wait()
	}
	if err != nil && ctx.Err() == nil && (!explained || cmd.ProcessState.ExitCode() != 1) {
		r.fail(fmt.Sprintf("%s: go test: %v", s.name, err))
	}
}

// An event is a line of output from go test -json.
type event struct {
	Action, Package, Test, Output string
	Elapsed                       float64
}

// readEvents reads the output of go test -json and calls done for each package.
func (r *runner) readEvents(events io.Reader, done func(*packageResult)) {
	verbose := slices.Contains(r.flags, "-v")
	packages := map[string]*packageResult{}
	for lines := bufio.NewReader(events); ; {
		line, err := lines.ReadBytes('\n')
		if err != nil {
			return
		}
		var e event
		if json.Unmarshal(line, &e) != nil {
			e.Output = string(line)
		}
		if verbose || e.Package == "" { // compiler errors have no package
			r.print(e.Output)
		}
		if e.Package == "" {
			continue
		}
		p := packages[e.Package]
		if p == nil {
			p = &packageResult{dir: selection.Dir(e.Package), skipped: map[string]string{}}
			packages[e.Package] = p
			r.setRunning(p, true)
		}
		if p.record(e) {
			r.setRunning(p, false)
			done(p)
		}
	}
}

// A packageResult collects the events of one package. Test names include subtests.
type packageResult struct {
	dir      string
	failed   bool
	seconds  float64
	passed   []string
	failures []string
	skipped  map[string]string // the reason, by test
	lines    []event           // all output
}

var logLine = regexp.MustCompile(`^\s+\S+\.go:\d+: (.*)`)

// record adds e and reports whether the package has finished.
func (p *packageResult) record(e event) (finished bool) {
	switch {
	case e.Action == "output":
		p.lines = append(p.lines, e)
	case e.Test == "":
		p.failed, p.seconds = e.Action == "fail", e.Elapsed
		return e.Action == "pass" || e.Action == "fail" || e.Action == "skip"
	case e.Action == "pass":
		p.passed = append(p.passed, e.Test)
	case e.Action == "fail":
		p.failures = append(p.failures, e.Test)
	case e.Action == "skip":
		p.skipped[e.Test] = p.lastMessage(e.Test)
	}
	return false
}

// lastMessage returns the first line of the message that test logged last.
func (p *packageResult) lastMessage(test string) string {
	for _, e := range slices.Backward(p.lines) {
		if e.Test != test {
			continue
		}
		if m := logLine.FindStringSubmatch(e.Output); m != nil && m[1] != "" {
			return m[1]
		}
	}
	return "no reason given"
}

// failureOutput returns the package's output without that of tests that passed or
// were skipped. A panic or race report may be attributed to any test, so all
// output after one is kept.
func (p *packageResult) failureOutput() string {
	var b strings.Builder
	dying := false
	for _, e := range p.lines {
		dying = dying || strings.HasPrefix(e.Output, "panic: ") || strings.HasPrefix(e.Output, "fatal error: ") || strings.Contains(e.Output, "DATA RACE")
		quiet := (p.skipped[e.Test] != "" || slices.Contains(p.passed, e.Test)) && !slices.Contains(p.failures, e.Test)
		if (dying || !quiet) && !strings.HasPrefix(e.Output, "=== ") && !strings.Contains(e.Output, "--- PASS") {
			b.WriteString(e.Output)
		}
	}
	return b.String()
}
