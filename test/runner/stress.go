package main

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"runtime"
	"slices"
	"syscall"

	"github.com/quorumlock/quorumlock/internal/harness/proc"
)

// stressCount is how often the stage stress runs each test.
const stressCount = 10

func (r *runner) runStress(ctx context.Context) error {
	tests, err := r.change.EditedTests(ctx)
	if err != nil {
		return err
	}
	for _, dir := range slowPackages {
		delete(tests, dir)
	}
	if len(tests) == 0 {
		r.excuse("the change adds or edits no test")
		return nil
	}
	s := suiteOf("stress", tests, slices.Concat(quickFlags, []string{fmt.Sprint("-count=", stressCount), "-timeout=80m"})...)

	// Compile before the machine is busy. go test reports any errors again.
	output(ctx, "go", slices.Concat([]string{"list", "-test", "-export"}, buildFlags, s.packages)...)

	n := max(4, 2*runtime.GOMAXPROCS(0)) // four loops would not keep a larger machine busy
	r.use(fmt.Sprintf("load: %d busy loops", n))
	return besideBusyLoops(n, func() { r.test(ctx, s) })
}

// besideBusyLoops calls f while n processes compete for the CPUs. It returns an error if
// one of them was not running throughout.
func besideBusyLoops(n int, f func()) error {
	var loops []*proc.Process
	for range n {
		// The loop also ends if this process is killed.
		loop, err := proc.Start(exec.Command("sh", "-c", "while kill -0 $PPID; do :; done"), syscall.SIGKILL)
		if err != nil {
			return fmt.Errorf("start a busy loop: %w", err)
		}
		defer loop.Kill()
		loops = append(loops, loop)
	}
	f()
	if slices.ContainsFunc(loops, func(p *proc.Process) bool { return !p.Running() }) {
		return errors.New("a busy loop ended before the tests")
	}
	return nil
}
