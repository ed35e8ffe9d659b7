package docs

import (
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/test/released/past"
)

// exceptions lists the deliberate breaks of the latest release's programs. It maps text in the
// compiler's error, such as "undefined: redlock.Open", to the bold title of an entry in CHANGELOG.md.
var exceptions = map[string]string{}

func TestReleasedProgramsCompile(t *testing.T) {
	failures, snippets, examples := compilePrograms(t, past.Checkout(t))
	if snippets == 0 || examples == 0 {
		t.Fatalf("found %d snippets and %d Example functions, want some of each", snippets, examples)
	}
	t.Logf("compiled %d snippets and %d Example functions", snippets, examples)
	for _, problem := range unexcused(failures, exceptions, read(t, "CHANGELOG.md")) {
		t.Error(problem)
	}
}

func TestBrokenReleasedProgramsAreFound(t *testing.T) {
	failures, _, _ := compilePrograms(t, "testdata/release")
	exceptions := map[string]string{"redlock.Excused": "Excused is gone.", "redlock.Unlisted": "Unlisted is gone.", "redlock.Unused": "Excused is gone."}
	got := unexcused(failures, exceptions, "- **Excused is gone.** Remove it.")
	want := []string{
		`^README.md: snippet:4: undefined: redlock.InSnippet$`,
		`^quorum/quorum_test.go: .* undefined: InPackage$`,
		`^redlock/example_test.go: .* undefined: redlock.InExample$`,
		`^CHANGELOG.md has no entry "Unlisted is gone."`,
		`^no program needs the exception "redlock.Unused"$`,
	}
	matches := func(problem, pattern string) bool { return regexp.MustCompile(pattern).MatchString(problem) }
	if !slices.EqualFunc(got, want, matches) {
		t.Errorf("got:\n%s\nwant:\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

// unexcused returns the failures that match no exception, and then a problem for each exception
// that changelog does not explain or no failure needs.
func unexcused(failures []string, exceptions map[string]string, changelog string) []string {
	remaining := slices.Clone(failures)
	var problems []string
	for _, text := range slices.Sorted(maps.Keys(exceptions)) {
		isExcused := func(failure string) bool { return strings.Contains(failure, text) }
		remaining = slices.DeleteFunc(remaining, isExcused)
		if !slices.ContainsFunc(failures, isExcused) {
			problems = append(problems, fmt.Sprintf("no program needs the exception %q", text))
		}
		if title := exceptions[text]; !strings.Contains(changelog, "- **"+title+"**") {
			problems = append(problems, fmt.Sprintf("CHANGELOG.md has no entry %q for the exception %q", title, text))
		}
	}
	return append(remaining, problems...)
}

var (
	// notForUsers matches the paths that are no part of the user documentation.
	notForUsers = regexp.MustCompile(`(^|/)(internal|testdata)/|^CONTRIBUTING\.md$|^docs/design\.md$`)

	exampleFunc = regexp.MustCompile(`(?ms)^func Example\w*\(\) \{$.*?^}$`)

	// buildArgs make the go command report all errors. Unlike go vet, it judges only what compiles.
	buildArgs = []string{"build", "-gcflags=-e", "-o", os.DevNull}
)

// compilePrograms compiles the snippets and Example functions of the release in root against the
// working tree. It returns the compiler's errors, one per element, and how many of each it found.
func compilePrograms(t *testing.T, root string) (failures []string, snippetCount, exampleCount int) {
	report := func(name, output string) {
		for line := range strings.Lines(output) {
			isError := !strings.HasPrefix(line, "# ") && !strings.HasPrefix(line, "\t") // not a heading or a detail
			if isError {
				failures = append(failures, name+": "+strings.TrimSpace(line))
			}
		}
	}
	err := fs.WalkDir(os.DirFS(root), ".", func(name string, _ fs.DirEntry, err error) error {
		file := filepath.Join(root, name)
		switch {
		case err != nil || notForUsers.MatchString(name):
			return err
		case path.Ext(name) == ".md":
			for _, s := range snippets(t, file) {
				snippetCount++
				report(name, s.check(t, buildArgs...))
			}
		case strings.HasSuffix(name, "_test.go"):
			if examples := exampleFunc.FindAllString(readFile(t, file), -1); examples != nil {
				exampleCount += len(examples)
				report(name, checkSources(t, buildArgs, exampleSources(t, root, name, examples)...))
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return failures, snippetCount, exampleCount
}

// exampleSources returns a package that has examples, the Example functions in the file name.
func exampleSources(t *testing.T, root, name string, examples []string) (sources []string) {
	dir := path.Dir(name)
	if !strings.HasSuffix(name, "example_test.go") { // the file also has tests, and is inside its package
		head := fmt.Sprintf("package p\nimport \"fmt\"\nimport . %q\n", "github.com/quorumlock/quorumlock/"+dir)
		return []string{head + strings.Join(examples, "\n")}
	}
	helpers, err := fs.Glob(os.DirFS(root), dir+"/example_helpers_test.go")
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range append(helpers, name) {
		sources = append(sources, readFile(t, filepath.Join(root, file)))
	}
	return sources
}
