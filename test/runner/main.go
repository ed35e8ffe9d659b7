// Command runner implements make test, make test-all and make stress. It obtains the
// servers that the tests need, runs go test, and reports what ran and what was skipped.
//
// Usage, from the root of the repository:
//
//	go run ./test/runner [-all | -stage NAME] [-base COMMIT] [-- go test flags]
//	go run ./test/runner -affected [-base COMMIT]
//
// Without a stage, it runs the quick tests. -all runs the last three stages:
//
//	race     the quick tests of the lock, with the race detector
//	stress   the quick tests that were added or edited since -base, repeated beside busy loops
//	faults   all tests but those of release, with the race detector; long seed ranges; large models
//	matrix   the tests that use a server, on other versions of Redis and on Valkey
//	release  the tests of compatibility with earlier releases
//
// With -base, faults tests only the packages that the change since that commit can affect.
// -affected lists them. The change includes uncommitted files.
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
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/quorumlock/quorumlock/test/tools/selection"
)

func main() {
	all := flag.Bool("all", false, "run the stages faults, matrix and release")
	base := flag.String("base", "", "limit the stages stress and faults to the change since this commit")
	affected := flag.Bool("affected", false, "list the packages that the change can affect, and run nothing")
	selected := []stage{quickStage}
	flag.Func("stage", "run the tests of this stage: race, stress, faults, matrix or release", func(name string) error {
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
	if *base != "" {
		var err error
		r.change, err = selection.ChangeSince(ctx, *base)
		exitOn(err)
	} else if selected[0].needsBase {
		exitOn(errors.New("this stage needs the commit that the change started from, as in BASE=main"))
	}
	if *affected {
		packages, err := r.affectedPackages(ctx)
		exitOn(err)
		fmt.Println(strings.Join(packages, "\n"))
		return
	}
	if err := r.run(ctx, selected); err != nil {
		r.fail(err.Error())
	}
	if !r.summarize(os.Getenv("CI") == "true") {
		os.Exit(1)
	}
}

// exitOn ends the program if err is not nil.
func exitOn(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, "runner:", err)
		os.Exit(2)
	}
}

// A runner runs the tests once.
type runner struct {
	*report
	flags  []string          // the user's flags for go test
	change *selection.Change // nil without -base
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
