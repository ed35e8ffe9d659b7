package released

import (
	"cmp"
	"flag"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/test/released/past"
)

var runReleased = flag.String("released.run", "", "run only the released tests that match this regular expression")

// TestReleasedTestsPass runs the black-box tests and examples of the replayed releases
// against the working tree.
func TestReleasedTestsPass(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	redisproc.Require(t)
	forEachOf(t, replayedReleases(past.Releases), func(t *testing.T, release past.Release) {
		dir := t.TempDir()
		packages := copyReleasedTests(t, past.Require(t, release), dir)
		// Apply corrections first, so that they cannot edit the code under test.
		for _, c := range corrections[release.Name()] {
			file := filepath.Join(dir, c.file)
			source, err := c.apply(readFile(t, file))
			if err != nil {
				t.Fatalf("correcting %s: %v", c.file, err)
			}
			writeFile(t, file, source)
			t.Logf("corrected %s: %s", c.file, c.reason)
		}
		copyCurrentSources(t, dir)
		for _, module := range release.Modules {
			t.Run(path.Base(path.Join(library, module)), func(t *testing.T) {
				if len(packages[module]) == 0 {
					t.Fatal("no black-box tests found")
				}
				args := append([]string{"test", "-timeout=5m", "-run=" + *runReleased}, packages[module]...)
				t.Log(runGo(t, dir, module, args...))
			})
		}
	})
}

// replayedReleases returns the first release of each format, and the latest release.
// The tests of the others are nearly all copies of theirs.
func replayedReleases(releases []past.Release) (replayed []past.Release) {
	for i, release := range releases {
		startsFormat := i == 0 || release.Format != releases[i-1].Format
		isLatest := i == len(releases)-1
		if startsFormat || isLatest {
			replayed = append(replayed, release)
		}
	}
	return replayed
}

func TestReplayedReleasesAreFirstOfEachFormatAndLatest(t *testing.T) {
	for _, tt := range []struct {
		formats []int // of the releases a, b, c and so on
		want    string
	}{
		{[]int{1}, "a"},
		{[]int{1, 1, 2}, "ac"},
		{[]int{1, 1, 2, 2, 2}, "ace"},
	} {
		var releases []past.Release
		for i, format := range tt.formats {
			releases = append(releases, past.Release{Commit: string(rune('a' + i)), Format: format})
		}
		got := ""
		for _, release := range replayedReleases(releases) {
			got += release.Commit
		}
		if got != tt.want {
			t.Errorf("with formats %v, replayed %q, want %q", tt.formats, got, tt.want)
		}
	}
}

// moduleOf returns the directory of the library module that contains file, or ""
// if file belongs to a command, an example or a test module.
func moduleOf(file string) string {
	switch top, _, _ := strings.Cut(file, "/"); top {
	case "cmd", "examples", "test":
		return ""
	case "telemetry":
		return top
	}
	return "."
}

// frozenPackages lists the support packages that released tests take from their own
// release. They do not depend on the library, so the working tree may move or change
// them freely. The paths are those in the releases, and must not follow a move.
var frozenPackages = []string{"internal/redisproc", "internal/proc"}

// movedPackages maps the path of an internal package in the releases to its path in
// the working tree. Fakes such as nodetest and respfake must match the library's
// current scripts, so released tests use their current versions.
var movedPackages = map[string]string{
	"internal/nodetest":           "internal/harness/nodetest",
	"internal/respfake":           "internal/harness/respfake",
	"redlock/internal/flighttest": "redlock/internal/batchtest",
}

// isTestSupport reports whether tests need the released version of file. The
// telemetry README lists the metrics and attributes that the tests expect.
func isTestSupport(file string) bool {
	return slices.Contains(frozenPackages, path.Dir(file)) || strings.Contains(file, "/testdata/") ||
		path.Base(file) == "export_test.go" || file == "telemetry/README.md"
}

var libraryImport = regexp.MustCompile(`(?m)^(\t|import )(\S+ )?"` + regexp.QuoteMeta(library) + `/(\S+)"`)

// redirectImports returns source with its imports changed according to moved. Each
// package keeps its old name in the file.
func redirectImports(source string, moved map[string]string) string {
	return libraryImport.ReplaceAllStringFunc(source, func(line string) string {
		m := libraryImport.FindStringSubmatch(line)
		lead, name, old := m[1], m[2], m[3]
		if moved[old] == "" {
			return line
		}
		return lead + cmp.Or(name, path.Base(old)+" ") + strconv.Quote(path.Join(library, moved[old]))
	})
}

func TestRedirectImportsKeepsPackageNames(t *testing.T) {
	moved := map[string]string{"internal/old": "internal/testing/new"}
	expand := strings.NewReplacer("LIB", library).Replace
	for source, want := range map[string]string{
		`import "LIB/internal/old"`:   `import old "LIB/internal/testing/new"`,
		"\t" + `"LIB/internal/old"`:   "\t" + `old "LIB/internal/testing/new"`,
		"\t" + `o "LIB/internal/old"`: "\t" + `o "LIB/internal/testing/new"`,
		`import "LIB/internal/older"`: `import "LIB/internal/older"`,
	} {
		if got := redirectImports(expand(source), moved); got != expand(want) {
			t.Errorf("redirectImports(%q) = %q, want %q", source, got, want)
		}
	}
}

var externalTestPackage = regexp.MustCompile(`(?m)^package \w+_test$`)

// isReplayed reports whether file, which contains source, is a black-box test of a
// public package. Internal packages promise nothing.
func isReplayed(file, source string) bool {
	internal := slices.Contains(strings.Split(file, "/"), "internal")
	return !internal && strings.HasSuffix(file, "_test.go") && externalTestPackage.MatchString(source)
}

func TestOnlyPublicBlackBoxTestsAreReplayed(t *testing.T) {
	for _, tt := range []struct {
		file, source string
		want         bool
	}{
		{"a/a_test.go", "package a_test", true},
		{"a/a_test.go", "package a", false},
		{"internal/a/a_test.go", "package a_test", false},
		{"b/internal/a/a_test.go", "package a_test", false},
	} {
		if got := isReplayed(tt.file, tt.source); got != tt.want {
			t.Errorf("isReplayed(%q, %q) = %t, want %t", tt.file, tt.source, got, tt.want)
		}
	}
}

// copyReleasedTests copies black-box tests and their support files from src to
// dst. It returns the import paths of the tested packages, by module.
func copyReleasedTests(t *testing.T, src, dst string) map[string][]string {
	t.Helper()
	packages := map[string][]string{}
	err := fs.WalkDir(os.DirFS(src), ".", func(file string, entry fs.DirEntry, err error) error {
		module := moduleOf(file)
		if err != nil || entry.IsDir() || module == "" {
			return err
		}
		text := readFile(t, filepath.Join(src, file))
		isTest := isReplayed(file, text)
		if isTest || isTestSupport(file) {
			if path.Ext(file) == ".go" {
				text = redirectImports(text, movedPackages)
			}
			writeFile(t, filepath.Join(dst, file), text)
		}
		if pkg := path.Join(library, path.Dir(file)); isTest && !slices.Contains(packages[module], pkg) {
			packages[module] = append(packages[module], pkg)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return packages
}

// copyCurrentSources copies the working tree's library modules to dst, without
// tests and their support files.
func copyCurrentSources(t *testing.T, dst string) {
	t.Helper()
	root := repoRoot(t)
	out, err := exec.CommandContext(t.Context(), "git", "-C", root, "ls-files", "-co", "--exclude-standard", "-z").Output()
	if err != nil {
		t.Fatal(err)
	}
	for file := range strings.SplitSeq(strings.TrimRight(string(out), "\x00"), "\x00") {
		if moduleOf(file) == "" || strings.HasSuffix(file, "_test.go") || isTestSupport(file) {
			continue
		}
		src := filepath.Join(root, file)
		if _, err := os.Stat(src); os.IsNotExist(err) {
			continue // deleted, but still in the index
		}
		writeFile(t, filepath.Join(dst, file), readFile(t, src))
	}
}
