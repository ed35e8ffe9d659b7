// Command runner implements make test and make test-all. It obtains the servers
// that the tests need, runs go test, and reports what ran and what was skipped.
//
// Usage, from the root of the repository:
//
//	go run ./test/runner [-all | -stage NAME] [-- go test flags]
//
// CI runs the first stage in its gate, and -all runs the other three:
//
//	race     the short tests of the lock, with the race detector
//	faults   all tests but those of release, with the race detector, and the large models
//	matrix   the tests that use a server, on other versions of Redis and on Valkey
//	release  the tests of compatibility with earlier releases
//
// If CI is "true", a missing prerequisite is a failure.
package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"
)

const modulePrefix = "github.com/quorumlock/quorumlock/"

var (
	// longPackages start first, so that they do not run alone at the end.
	longPackages = []string{"./test/cluster", "./redlock"}

	// slowPackages have no quick tests. Slow tests elsewhere check testing.Short.
	slowPackages = []string{"./examples/orders/drill", "./examples/orders/page"}

	lockPackages = []string{"./redlock/...", "./quorum", "./clock"}

	// Those tests of matrixPackages that use a server run on each of matrixServers.
	matrixPackages = []string{
		"./redlock/...", "./fence", "./httpguard", "./idempotency/redisstore", "./sim", "./examples/counter",
		"./internal/harness/nodes", "./internal/harness/redisproc", "./internal/harness/respfake", "./test/strict", "./test/failover",
	}

	// Most packages spend their time waiting for servers, so test several in
	// parallel even on a small machine.
	parallel = fmt.Sprint("-p=", max(4, runtime.GOMAXPROCS(0)))
)

const (
	releasedPackage = "./test/released"

	// A bug in another lock library must not fail this project's tests.
	skipPeers = "-skip=^TestEveryLockLocks$/^(redsync|redislock|rueidislock)$"
)

// A stage is a group of suites.
type stage struct {
	run    func(*runner, context.Context) error
	images imageSet
}

// An imageSet says which container images a stage uses.
type imageSet int

const (
	noImages imageSet = iota
	oneImage
	allImages
)

var (
	quickStage = stage{(*runner).runQuick, oneImage}
	stages     = map[string]stage{
		"race":    {(*runner).runRace, noImages},
		"faults":  {(*runner).runFaults, allImages},
		"matrix":  {(*runner).runMatrix, noImages},
		"release": {(*runner).runRelease, noImages},
	}
)

func main() {
	all := flag.Bool("all", false, "run the stages faults, matrix and release")
	selected := []stage{quickStage}
	flag.Func("stage", "run the tests of this stage: race, faults, matrix or release", func(name string) error {
		s, ok := stages[name]
		if !ok {
			return errors.New("unknown stage")
		}
		selected = []stage{s}
		return nil
	})
	flag.Parse()
	if *all {
		selected = []stage{stages["faults"], stages["matrix"], stages["release"]}
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	context.AfterFunc(ctx, stop) // a second signal skips the cleanup

	r := &runner{report: newReport(os.Stdout), flags: flag.Args()}
	if err := r.run(ctx, selected); err != nil {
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

func (r *runner) run(ctx context.Context, selected []stage) error {
	stopProgress := r.showProgress(20 * time.Second)
	defer stopProgress()

	if err := r.setUpServer(ctx); err != nil {
		return err
	}
	for _, s := range selected {
		if s.images != noImages && r.setUpImages(ctx, s.images == allImages) {
			id := strings.ToLower(rand.Text()[:6])
			os.Setenv("QUORUMLOCK_RUN", id)
			defer r.removeContainers(id)
		}
		if err := cmp.Or(s.run(r, ctx), context.Cause(ctx)); err != nil {
			return err
		}
	}
	return nil
}

func (r *runner) runQuick(ctx context.Context) error {
	packages, err := listPackages(ctx, slowPackages...)
	if err != nil {
		return err
	}
	r.omit("left to make test-all: slow tests, the race detector, the server matrix, the large models, " + strings.Join(slowPackages, ", "))
	r.test(ctx, suite{name: "quick", packages: packages, flags: []string{"-short", parallel, skipPeers}})
	return nil
}

func (r *runner) runRace(ctx context.Context) error {
	if r.hasRaceDetector(ctx) {
		r.test(ctx, suite{name: "race", packages: lockPackages, flags: []string{"-short", "-race"}})
	}
	return nil
}

func (r *runner) runFaults(ctx context.Context) error {
	packages, err := listPackages(ctx, releasedPackage)
	if err != nil {
		return err
	}
	full := suite{name: "full", packages: packages, flags: []string{skipPeers}}
	if r.hasRaceDetector(ctx) {
		full.name, full.flags = "race", append(full.flags, "-race")
	}
	r.test(ctx, full)
	r.test(ctx, suite{name: "models", packages: []string{"./redlock/internal/fencemodel"}, flags: []string{"-model.deep"}})
	return nil
}

func (r *runner) runMatrix(ctx context.Context) error {
	packages, tests, err := listServerTests(ctx, matrixPackages)
	if err != nil {
		return err
	}
	flags := []string{parallel, "-run=^(" + strings.Join(tests, "|") + ")$"}
	for _, s := range matrixServers {
		program, err := r.unpack(ctx, s)
		if err != nil {
			r.lack("the tests on "+s.name+", which comes from a Debian mirror", err)
			continue
		}
		r.test(ctx, suite{name: s.name, packages: packages, flags: flags, env: []string{"REDIS_SERVER=" + program}})
	}
	return nil
}

// runRelease omits the race detector, because these tests build and run other programs.
func (r *runner) runRelease(ctx context.Context) error {
	r.test(ctx, suite{name: "release", packages: []string{releasedPackage}})
	return nil
}

// hasRaceDetector tries a build, because the race detector needs the C library's
// headers as well as a C compiler.
func (r *runner) hasRaceDetector(ctx context.Context) bool {
	_, err := output(ctx, "go", "build", "-race", "runtime/cgo")
	if err != nil {
		r.lack("the race detector: install a C compiler", err)
	}
	return err == nil
}

// listPackages returns the directories of the workspace's packages that have
// tests and are not in except, with longPackages first.
func listPackages(ctx context.Context, except ...string) ([]string, error) {
	out, err := output(ctx, "go", "list", "-find", "-f", "{{if or .TestGoFiles .XTestGoFiles}}{{.ImportPath}}{{end}}", "work")
	packages := slices.Clone(longPackages)
	for path := range strings.FieldsSeq(out) {
		if dir := packageDir(path); !slices.Contains(packages, dir) && !slices.Contains(except, dir) {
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
