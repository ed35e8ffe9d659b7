package main

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/test/tools/selection"
)

// runnerAfter returns a runner for a repository with two packages, after edit has changed it.
func runnerAfter(t *testing.T, edit func()) (*runner, *strings.Builder) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Chdir(t.TempDir())
	t.Setenv("GOWORK", "off")
	t.Setenv("GIT_DIR", ".git") // a hook of this repository would pass its own
	t.Setenv("GIT_INDEX_FILE", ".git/index")
	t.Setenv("GIT_CONFIG_GLOBAL", os.DevNull)
	writeFile(t, "go.mod", "module github.com/quorumlock/quorumlock\n")
	for _, name := range []string{"a", "b"} {
		writeFile(t, name+"/old_test.go", "package "+name+"\nimport \"testing\"\nfunc TestOld(t *testing.T) { t.Error(\"old test ran\") }\n")
	}
	for _, args := range []string{"init", "add --all", "-c maintenance.auto=false -c user.name=test -c user.email=test@example.com commit --message=test"} {
		if _, err := output(t.Context(), "git", strings.Fields(args)...); err != nil {
			t.Fatal(err)
		}
	}
	edit()
	r, out := newRunner()
	var err error
	if r.change, err = selection.ChangeSince(t.Context(), "HEAD"); err != nil {
		t.Fatal(err)
	}
	return r, out
}

func TestStressRepeatsOnlyNewTests(t *testing.T) {
	r, out := runnerAfter(t, func() {
		writeFile(t, "a/new_test.go", `package a
			import "testing"
			var runs int
			func TestFlaky(t *testing.T) { if runs++; runs == 10 && testing.Short() { t.Error("tenth run") } }`)
	})
	if err := r.runStress(t.Context()); err != nil {
		t.Fatal(err)
	}
	if r.summarize(false) || strings.Contains(out.String(), "old test ran") {
		t.Errorf("want a failure of the new test only:\n%s", out)
	}
	wantOutput(t, out, "tenth run")
}

func TestStagesPassIfChangeGivesThemNothingToRun(t *testing.T) {
	for _, name := range []string{"stress", "faults"} {
		r, out := runnerAfter(t, func() { writeFile(t, "README.md", "text") })
		if err := stages[name].run(r, t.Context()); err != nil || !r.summarize(false) {
			t.Errorf("%s: %v\n%s", name, err, out)
		}
		wantOutput(t, out, "the change")
	}
}

func TestChangeToStagesAffectsEveryPackage(t *testing.T) {
	for file, want := range map[string][]string{"b/testdata/x": {"./b"}, ".ci/run": {"./a", "./b"}, "test/cluster/image/build": {"./a", "./b"}} {
		r, _ := runnerAfter(t, func() { writeFile(t, file, "text") })
		if got, err := r.affectedPackages(t.Context()); err != nil || !slices.Equal(got, want) {
			t.Errorf("%s affects %q, %v; want %q", file, got, err, want)
		}
	}
}

// A renamed package would silently lose its place, or its exclusion.
func TestListedPackagesExist(t *testing.T) {
	t.Chdir("../..")
	for _, dir := range slices.Concat(firstPackages, slowPackages, matrixCommands, stagePaths, []string{releasedPackage, failoverPackage, modelPackage, checkersPackage}) {
		if _, err := os.Stat(dir); err != nil {
			t.Error(err)
		}
	}
}
