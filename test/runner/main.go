// Command runner implements make test and make test-all. It obtains the servers
// that the tests need, runs go test, and reports what ran and what was skipped.
//
// Usage, from the root of the repository:
//
//	go run ./test/runner [-all] [-- go test flags]
//
// If CI is "true", a missing prerequisite is a failure.
package main

import (
	"context"
	"crypto/rand"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"
)

const modulePrefix = "github.com/quorumlock/quorumlock/"

var (
	// longPackages start first, so that they do not run alone at the end.
	longPackages = []string{"./test/cluster", "./redlock"}

	// slowPackages run only with -all. Slow tests elsewhere check testing.Short.
	slowPackages = []string{"./examples/orders/drill", "./examples/orders/page"}

	// matrixPackages run on each of matrixServers. They run in full, because a
	// -run filter would silently miss new and renamed tests.
	matrixPackages = []string{
		"./redlock/...", "./fence", "./httpguard", "./idempotency/redisstore", "./sim",
		"./internal/nodes", "./internal/redisproc", "./internal/respfake", "./test/strict", "./test/failover",
	}

	// Most packages spend their time waiting for servers, so test several in
	// parallel even on a small machine.
	parallel = fmt.Sprint("-p=", max(4, runtime.GOMAXPROCS(0)))
)

const (
	// A bug in another lock library must not fail this project's tests.
	skipPeers = "-skip=^TestEveryLockLocks$/^(redsync|redislock|rueidislock)$"
	// These simulator tests use no server, so there is no need to repeat them
	// for each server version.
	skipSwarms = "-skip=^(TestSwarm|TestSameSeedSameTrace$)"
)

func main() {
	all := flag.Bool("all", false, "add the slow tests, the race detector, the server matrix and the large models")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	context.AfterFunc(ctx, stop) // a second signal skips the cleanup

	r := &runner{report: newReport(os.Stdout), flags: flag.Args()}
	if err := r.run(ctx, *all); err != nil {
		r.fail(err.Error())
	}
	if !r.summarize(os.Getenv("CI") == "true") {
		os.Exit(1)
	}
}

// A runner runs the tests once.
type runner struct {
	*report
	flags []string // the user's flags for go test
}

func (r *runner) run(ctx context.Context, all bool) error {
	stopProgress := r.showProgress(20 * time.Second)
	defer stopProgress()

	if err := r.setUpServer(ctx); err != nil {
		return err
	}
	if r.setUpImages(ctx, all) {
		id := strings.ToLower(rand.Text()[:6])
		os.Setenv("QUORUMLOCK_RUN", id)
		defer r.removeContainers(id)
	}
	packages, err := listPackages(ctx)
	if err != nil {
		return err
	}
	if all {
		r.runAll(ctx, packages)
	} else {
		r.runQuick(ctx, packages)
	}
	return context.Cause(ctx)
}

func (r *runner) runQuick(ctx context.Context, packages []string) {
	r.omit("left to make test-all: slow tests, the race detector, the server matrix, the large models, " + strings.Join(slowPackages, ", "))
	packages = slices.DeleteFunc(packages, func(p string) bool { return slices.Contains(slowPackages, p) })
	r.test(ctx, suite{name: "quick", packages: packages, flags: []string{"-short", parallel, skipPeers}})
}

func (r *runner) runAll(ctx context.Context, packages []string) {
	full := suite{name: "race", packages: packages, flags: []string{"-race", skipPeers}}
	// The race detector needs the C library's headers as well as a C compiler,
	// so check for both by trying a build.
	if _, err := output(ctx, "go", "build", "-race", "runtime/cgo"); err != nil {
		r.lack("the race detector: install a C compiler", err)
		full.name, full.flags = "full", []string{skipPeers}
	}
	r.test(ctx, full)

	// Run the model checker alongside the tests on matrixServers: it uses one
	// CPU, and they mostly wait for servers.
	var models sync.WaitGroup
	defer models.Wait()
	models.Go(func() {
		r.test(ctx, suite{name: "models", packages: []string{"./redlock/internal/fencemodel"}, flags: []string{"-model.deep"}})
	})
	for _, s := range matrixServers {
		program, err := r.unpack(ctx, s)
		if err != nil {
			r.lack("the tests on "+s.name+", which comes from a Debian mirror", err)
			continue
		}
		env := []string{"REDIS_SERVER=" + program, "FENCE_ROUNDS=40"}
		r.test(ctx, suite{name: s.name, packages: matrixPackages, flags: []string{parallel, skipSwarms}, env: env})
	}
}

// listPackages returns the directories of the workspace's packages that have
// tests, with longPackages first.
func listPackages(ctx context.Context) ([]string, error) {
	out, err := output(ctx, "go", "list", "-find", "-f", "{{if or .TestGoFiles .XTestGoFiles}}{{.ImportPath}}{{end}}", "work")
	packages := slices.Clone(longPackages)
	for path := range strings.FieldsSeq(out) {
		if dir := packageDir(path); !slices.Contains(packages, dir) {
			packages = append(packages, dir)
		}
	}
	return packages, err
}

func packageDir(importPath string) string { return "./" + strings.TrimPrefix(importPath, modulePrefix) }

// command is like exec.CommandContext, but on cancellation it interrupts the
// process and gives it time to clean up.
func command(ctx context.Context, name string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	cmd.WaitDelay = 10 * time.Second
	return cmd
}

// output runs a command and returns its standard output. The error includes the
// last line of its standard error.
func output(ctx context.Context, name string, args ...string) (string, error) {
	var stderr strings.Builder
	cmd := command(ctx, name, args...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if ctx.Err() != nil {
		return "", ctx.Err()
	}
	if text := strings.TrimSpace(stderr.String()); err != nil && text != "" {
		err = fmt.Errorf("%w: %s", err, text[strings.LastIndex(text, "\n")+1:])
	}
	return strings.TrimSpace(string(out)), err
}
