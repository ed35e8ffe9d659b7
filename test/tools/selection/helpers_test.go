package selection

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// files maps paths to contents. An empty text deletes the file.
type files map[string]string

// write applies f to the working directory.
func (f files) write(t *testing.T) {
	t.Helper()
	for name, text := range f {
		if text == "" {
			must(t, os.Remove(name))
			continue
		}
		must(t, errors.Join(os.MkdirAll(filepath.Dir(name), 0o755), os.WriteFile(name, []byte(text), 0o644)))
	}
}

// enterRepository changes to a new module that consists of f, and commits it on the branch main.
func enterRepository(t *testing.T, f files) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Chdir(t.TempDir())
	t.Setenv("GOWORK", "off")
	files{"go.mod": "module " + strings.TrimSuffix(modulePrefix, "/") + "\n"}.write(t)
	f.write(t)
	t.Setenv("GIT_DIR", ".git") // a hook of this repository would pass its own
	t.Setenv("GIT_INDEX_FILE", ".git/index")
	t.Setenv("GIT_CONFIG_GLOBAL", os.DevNull)
	git(t, "init", "--initial-branch=main")
	commit(t)
}

func commit(t *testing.T) {
	t.Helper()
	git(t, "add", "--all")
	git(t, "-c", "maintenance.auto=false", "-c", "user.name=test", "-c", "user.email=test@example.com", "commit", "--message=test")
}

func git(t *testing.T, args ...string) {
	t.Helper()
	_, err := output(t.Context(), "git", args...)
	must(t, err)
}

// changeOf restores the working tree, applies f, and returns the change since main.
func changeOf(t *testing.T, f files) *Change {
	t.Helper()
	git(t, "reset", "--hard")
	git(t, "clean", "-d", "--force")
	f.write(t)
	c, err := ChangeSince(t.Context(), "main")
	must(t, err)
	return c
}

// format returns tests as "DIR: TEST TEST; DIR: TEST".
func format(tests map[string][]string) string {
	var parts []string
	for _, dir := range slices.Sorted(maps.Keys(tests)) {
		parts = append(parts, dir+": "+strings.Join(tests[dir], " "))
	}
	return strings.Join(parts, "; ")
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
