package main

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"
)

// A bench builds and tests mutants.
type bench struct {
	root    string // module root
	scratch string
	skipped map[trial]string // test output of the trials that are skipped on this machine
}

func newBench() (*bench, error) {
	out, err := exec.Command("go", "list", "-m", "-f", "{{.Dir}}", "github.com/quorumlock/quorumlock").Output()
	if err != nil {
		return nil, fmt.Errorf("go list: %w", err)
	}
	scratch, err := os.MkdirTemp("", "mutants")
	return &bench{root: strings.TrimSpace(string(out)), scratch: scratch, skipped: map[trial]string{}}, err
}

// control checks that the unmodified tree passes the trials of all mutants, and
// records which trials are skipped. If several mutants share a swarm (a
// randomized simulator test), it runs once, with the largest of their seed
// budgets.
func (b *bench) control(mutants []mutant, parallel int) error {
	var trials []trial
	byTest := map[trial]int{}
	for _, m := range mutants {
		t := trial{pkg: m.pkg, run: m.run}
		if i, known := byTest[t]; known {
			trials[i].seeds = max(trials[i].seeds, m.trial.seeds)
			continue
		}
		byTest[t] = len(trials)
		trials = append(trials, m.trial)
	}
	programs := map[string]string{} // by package
	for _, t := range trials {
		if programs[t.pkg] != "" {
			continue
		}
		program, err := b.build(t.pkg, fmt.Sprint("control-", len(programs)), "")
		if err != nil {
			return err
		}
		defer os.Remove(program)
		programs[t.pkg] = program
	}
	failures := make([]error, len(trials))
	each(len(trials), parallel, func(i int) {
		t := trials[i]
		output, status, err := b.run(t, programs[t.pkg])
		switch {
		case err != nil:
			failures[i] = err
		case status != 0:
			failures[i] = fmt.Errorf("the unmodified tree fails %s:\n%s", t.command(), output)
		case strings.Contains(output, "--- SKIP") && !strings.Contains(output, "--- PASS"):
			failures[i] = skipped{output}
		case !strings.Contains(output, "--- PASS"):
			failures[i] = fmt.Errorf("%s matches no tests", t.command())
		}
	}, func(int) {})
	for i, err := range failures {
		if why := (skipped{}); errors.As(err, &why) {
			b.skipped[trial{pkg: trials[i].pkg, run: trials[i].run}] = why.output
			failures[i] = nil
		}
	}
	return errors.Join(failures...)
}

// skipped is the error for a trial whose tests were all skipped.
type skipped struct{ output string }

func (s skipped) Error() string { return s.output }

// try builds the tests with m applied, runs them and returns the verdict.
func (b *bench) try(m mutant) verdict {
	if why, ok := b.skipped[trial{pkg: m.pkg, run: m.run}]; ok {
		return verdict{mutant: m, skipped: why}
	}
	dir := filepath.Join(b.scratch, m.name)
	if err := os.Mkdir(dir, 0o755); err != nil {
		return verdict{mutant: m, why: err.Error()}
	}
	defer os.RemoveAll(dir)
	overlay, err := m.overlay(b.root, dir)
	if err != nil {
		return verdict{mutant: m, why: err.Error()}
	}
	program, err := b.build(m.pkg, m.name, overlay)
	if err != nil {
		return verdict{mutant: m, why: err.Error()}
	}
	defer os.Remove(program)
	output, status, err := b.run(m.trial, program)
	if err != nil {
		return verdict{mutant: m, why: err.Error()}
	}
	return m.judge(output, status)
}

// build compiles the test binary of pkg and returns its path. If overlay is not
// empty, it names a file for the go command's -overlay flag.
func (b *bench) build(pkg, name, overlay string) (program string, err error) {
	program = filepath.Join(b.scratch, name+".test")
	// Compiling takes longer than most trials, so skip optimization.
	build := exec.Command("go", "test", "-c", "-vet=off", "-gcflags=all=-N -l -dwarf=false", "-gcflags=std=", "-ldflags=-s -w",
		"-overlay="+overlay, "-o", program, pkg)
	build.Dir = b.root
	if out, err := build.CombinedOutput(); err != nil {
		return "", fmt.Errorf("build %s: %w\n%s", name, err, out)
	}
	return program, nil
}

// run runs t with the test binary program and returns its combined output and
// exit status. A test failure is not an error.
func (b *bench) run(t trial, program string) (output string, status int, err error) {
	args := []string{"-test.run", t.run, "-test.v", "-test.timeout", "15m"}
	if t.seeds > 0 {
		args = append(args, "-sim.seeds", fmt.Sprint(t.seeds), "-sim.start", "1", "-sim.short=false")
	}
	test := exec.Command(program, args...)
	test.Dir = filepath.Join(b.root, t.pkg)
	var out bytes.Buffer
	test.Stdout, test.Stderr = &out, &out
	err = test.Run()
	if exit := (*exec.ExitError)(nil); errors.As(err, &exit) {
		return out.String(), exit.ExitCode(), nil
	}
	return out.String(), 0, err
}

// each calls do(0) through do(n-1) concurrently; parallel limits how many calls
// run at once. It calls after(i) in order of i, as soon as do(0) through do(i)
// have returned. It returns when all calls have finished.
func each(n, parallel int, do, after func(i int)) {
	var group errgroup.Group
	group.SetLimit(max(1, parallel))
	var mu sync.Mutex // guards done and next
	done, next := make([]bool, n), 0
	for i := range n {
		group.Go(func() error {
			do(i)
			mu.Lock()
			defer mu.Unlock()
			for done[i] = true; next < n && done[next]; next++ {
				after(next)
			}
			return nil
		})
	}
	group.Wait()
}
