package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"
)

// A report prints progress and collects the summary. It is safe for concurrent use.
type report struct {
	start time.Time

	mu       sync.Mutex // guards the fields below
	out      io.Writer
	running  []*packageResult
	used     []string // servers and images
	omitted  []string // deliberately not run
	lacking  []string // not run for lack of a prerequisite
	excused  bool     // the change gives a stage nothing to run
	failures []string
	results  map[string][]*packageResult // by suite
}

func newReport(out io.Writer) *report {
	return &report{start: time.Now(), out: out, results: map[string][]*packageResult{}}
}

func (r *report) print(text string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	io.WriteString(r.out, text)
}

func (r *report) elapsed() time.Duration { return time.Since(r.start).Round(time.Second) }

func (r *report) logf(format string, args ...any) {
	r.print(fmt.Sprintf("%6s  %s\n", r.elapsed(), fmt.Sprintf(format, args...)))
}

func (r *report) appendTo(list *[]string, line string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	*list = append(*list, line)
}

func (r *report) use(what string)  { r.appendTo(&r.used, what) }
func (r *report) omit(what string) { r.appendTo(&r.omitted, what) }
func (r *report) fail(what string) { r.appendTo(&r.failures, what) }

// excuse records why a stage has nothing to run, so that it passes without tests.
func (r *report) excuse(why string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.omitted, r.excused = append(r.omitted, why), true
}

// lack records that tests cannot run because obtaining a prerequisite failed. The reason
// has the form "cause: advice", with the cause that those tests give when they skip.
func (r *report) lack(reason string, err error) {
	if errors.Is(err, context.Canceled) {
		return
	}
	r.logf("skipping tests: %s (%v)", reason, err)
	r.appendTo(&r.lacking, reason)
}

func (r *report) setRunning(p *packageResult, running bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.running = slices.DeleteFunc(r.running, func(q *packageResult) bool { return q == p })
	if running {
		r.running = append(r.running, p)
	}
}

// showProgress lists the running packages at each interval until stop is called.
func (r *report) showProgress(interval time.Duration) (stop func()) {
	done := make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() {
		for {
			select {
			case <-done:
				return
			case <-time.After(interval):
				r.logf("...   %s", r.activity())
			}
		}
	})
	return func() { close(done); wg.Wait() }
}

func (r *report) activity() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.running) == 0 {
		return "downloading and building"
	}
	text := "running"
	for _, p := range r.running {
		text += " " + p.dir
	}
	return text
}

// add prints and records the result of a package.
func (r *report) add(suite string, p *packageResult) {
	status := "ok"
	if p.failed {
		status = "FAIL"
		r.print(p.failureOutput())
		r.fail(strings.TrimSpace(fmt.Sprintf("%s: %s %s", suite, p.dir, abbreviate(p.failures))))
	} else if len(p.passed)+len(p.skipped) == 0 {
		return
	}
	r.logf("%-4s  %-44s %5.1fs  %s", status, p.dir, p.seconds, suite)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.results[suite] = append(r.results[suite], p)
}

// summarize prints what ran, was skipped and failed, and reports whether the run
// passed. If strict is set, a missing prerequisite fails it. No other method may
// be running.
func (r *report) summarize(strict bool) bool {
	var ran []string
	for _, suite := range slices.Sorted(maps.Keys(r.results)) {
		passed := 0
		for _, p := range r.results[suite] {
			passed += len(p.passed)
		}
		ran = append(ran, fmt.Sprintf("%s: %d tests and subtests passed; packages: %d", suite, passed, len(r.results[suite])))
	}
	if len(ran) == 0 && len(r.failures) == 0 && !r.excused {
		r.fail("no tests ran")
	}
	if strict && len(r.lacking) > 0 {
		r.fail("prerequisites are missing, and CI is true")
	}
	r.printSection("Ran", slices.Concat(ran, r.failoverLines(), r.used))
	r.printSection("Skipped", r.skipLines())
	r.printSection("Failed", r.failures)
	status := "PASS"
	if len(r.failures) > 0 {
		status = "FAIL"
	}
	r.print(fmt.Sprintf("\n%s in %v\n", status, r.elapsed()))
	return len(r.failures) == 0
}

func (r *report) printSection(title string, lines []string) {
	if len(lines) > 0 {
		r.print("\n" + title + ":\n  " + strings.Join(lines, "\n  ") + "\n")
	}
}

func (r *report) allResults() []*packageResult {
	return slices.Concat(slices.Collect(maps.Values(r.results))...)
}

// failoverLines counts the scenarios of test/cluster that passed, by backend.
func (r *report) failoverLines() []string {
	for _, p := range r.allResults() {
		if p.dir != "./test/cluster" {
			continue
		}
		n := map[string]int{}
		for _, test := range p.passed {
			if parent, _, ok := strings.Cut(test, "/"); ok {
				n[parent]++
			}
		}
		return []string{fmt.Sprintf("failover scenarios: %d on processes, %d through testcontainers, %d on the Compose file",
			n["TestProcesses"], n["TestContainers"], n["TestCompose"])}
	}
	return nil
}

// abbreviate joins the first few names.
func abbreviate(names []string) string {
	const limit = 4
	if len(names) > limit {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:limit], ", "), len(names)-limit)
	}
	return strings.Join(names, ", ")
}
